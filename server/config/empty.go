package config

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// mayBeEmpty reports whether a setting may be empty, which means that it is not set. That must not make a server less
// safe, or status must show the result. Kubernetes passes an empty zone for a machine without that label.
func mayBeEmpty(flag string) bool {
	return slices.Contains([]string{
		"node", "zone", "join", "join-token", "peers", "cluster-listen", "cluster-advertise", "simulate-network",
		"console-listen", "console-login", "domain", "trusted-proxies", "compat", "compat-console-url", "website-listen", "website-domain",
	}, flag)
}

// RejectEmpty rejects a server's setting whose value is empty, as from an unset shell variable. The server would take
// it as not set, and run without TLS or the operator's seal key, for example. Overridden values do not count.
func RejectEmpty(parsed *kong.Context) error {
	for _, flag := range parsed.Flags() {
		variable := settingVariable(flag.Name)
		if flag.Group == nil || !slices.Contains(flag.Envs, variable) || mayBeEmpty(flag.Name) {
			continue
		}
		if source := emptySource(parsed, flag, variable); source != "" {
			return fmt.Errorf("%s is empty, so nothing was changed: specify a value, or leave it out", source)
		}
	}
	return nil
}

// emptySource returns the place from which a flag has an empty value, or "".
func emptySource(parsed *kong.Context, flag *kong.Flag, variable string) string {
	i := slices.IndexFunc(parsed.Path, func(p *kong.Path) bool { return p.Flag == flag })
	if i < 0 {
		if text, set := os.LookupEnv(variable); set && strings.Trim(text, ",; \t\r\n") == "" {
			return fmt.Sprintf("%s (--%s)", variable, flag.Name)
		}
		return ""
	}
	switch {
	case !isBlank(reflect.ValueOf(parsed.FlagValue(flag))):
		return ""
	case parsed.Path[i].Resolved:
		return flag.Name + " in the configuration file"
	}
	return "--" + flag.Name
}

// isBlank reports whether a text, a drive or a list of these says nothing. The parser rejects empty values of other types.
func isBlank(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.String:
		return strings.TrimSpace(v.String()) == ""
	case reflect.Struct:
		return v.IsZero()
	case reflect.Slice:
		for _, entry := range v.Seq2() {
			if !isBlank(entry) {
				return false
			}
		}
		return true
	default:
		return false
	}
}
