package catalog

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"cairn/server/netutil/dialtls"
)

// Values reads the settings of a target. err contains the first error.
type Values struct {
	kind  *Kind
	given map[string]string
	err   error
}

// Text returns a setting, or its default if it is not set.
func (v *Values) Text(name string) string {
	if s := v.given[name]; s != "" {
		return s
	}
	for _, s := range v.kind.Settings {
		if s.Name == name {
			return s.Default
		}
	}
	v.fail(fmt.Errorf("the kind %s does not declare %s", v.kind.Name, name)) // an error in the table of kinds, which its test finds
	return ""
}

// Line returns a setting without spaces at its ends, such as an address or a URL.
func (v *Values) Line(name string) string { return strings.TrimSpace(v.Text(name)) }

// List returns the comma-separated parts of a setting.
func (v *Values) List(name string) []string {
	var parts []string
	for p := range strings.SplitSeq(v.Text(name), ",") {
		if p = strings.TrimSpace(p); p != "" {
			parts = append(parts, p)
		}
	}
	return parts
}

// Number returns an integer, or 0 if it is not set.
func (v *Values) Number(name string) int64 {
	s := v.Text(name)
	if s == "" {
		return 0
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		v.fail(fmt.Errorf("%s is %.40q: give a whole number", name, s))
	}
	return n
}

// Small is like Number, for values that must fit into an int on every platform.
func (v *Values) Small(name string) int {
	n := v.Number(name)
	if int64(int32(n)) != n {
		v.fail(fmt.Errorf("%s is %d, which is too large", name, n))
	}
	return int(int32(n))
}

// Duration returns a duration above 0, or 0 if it is not set.
func (v *Values) Duration(name string) time.Duration {
	s := v.Text(name)
	if s == "" {
		return 0
	}
	d, err := time.ParseDuration(s)
	if err != nil {
		v.fail(fmt.Errorf("%s is %.40q: give a duration with its unit, as 10s or 1m30s", name, s))
	}
	if err == nil && d <= 0 {
		v.fail(fmt.Errorf("%s is %v: give a duration above 0", name, d))
	}
	return d
}

// Truth returns a boolean.
func (v *Values) Truth(name string) bool {
	s := v.Text(name)
	switch s {
	case "true":
		return true
	case "false", "":
		return false
	}
	v.fail(fmt.Errorf("%s is %.40q: give true or false", name, s))
	return false
}

// TLS returns the TLS settings.
func (v *Values) TLS() dialtls.Config {
	return dialtls.Config{
		CAFile: v.Text("ca-file"), CAPEM: v.Text("ca-pem"),
		CertFile: v.Text("cert-file"), KeyFile: v.Text("key-file"),
		CertPEM: v.Text("cert-pem"), KeyPEM: v.Text("key-pem"),
		ServerName: v.Text("server-name"), Insecure: v.Truth("insecure"),
	}
}

// OptionalTLS returns the TLS settings for kinds in which TLS is optional. It returns nil without tls=true.
func (v *Values) OptionalTLS() *dialtls.Config {
	c := v.TLS()
	if v.Truth("tls") {
		return &c
	}
	if c != (dialtls.Config{}) {
		v.fail(errors.New("there are settings for TLS, but no TLS: add tls=true"))
	}
	return nil
}

func (v *Values) fail(err error) {
	if v.err == nil {
		v.err = err
	}
}
