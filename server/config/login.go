package config

import (
	"cmp"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"cairn/storage/base/textfile"
)

// LoginsMax bounds the buttons of the console's first page.
const LoginsMax = 10

// LoginSpec is an identity provider where people sign in to the console, and the role that they have then.
type LoginSpec struct {
	Name       string // on the button; the issuer's host if empty
	Issuer     string
	Role       string // ARN
	Client     string // the first id that was registered for the provider if empty
	Scopes     string // separated by + or spaces; profile and email if empty
	SecretFile string // with the client's secret; empty: it has none
}

// UnmarshalText reads issuer=URL,role=ARN[,name=TEXT][,client=ID][,secret-file=FILE][,scopes=A+B].
func (l *LoginSpec) UnmarshalText(text []byte) error {
	const want = "want issuer=URL,role=ARN, as in --console-login issuer=https://login.example.com,role=arn:aws:iam::123456789012:role/staff"
	*l = LoginSpec{}
	if strings.TrimSpace(string(text)) == "" { // after the last ';' of a list; Complete drops it
		return nil
	}
	for field := range strings.SplitSeq(string(text), ",") {
		name, value, _ := strings.Cut(field, "=")
		value = strings.TrimSpace(value)
		into := map[string]*string{"name": &l.Name, "issuer": &l.Issuer, "role": &l.Role, "client": &l.Client,
			"secret-file": &l.SecretFile, "scopes": &l.Scopes}[strings.TrimSpace(name)]
		if into == nil || value == "" {
			return fmt.Errorf("console-login %q: %q: %s", text, field, want)
		}
		*into = value
	}
	if l.Issuer == "" || l.Role == "" {
		return fmt.Errorf("console-login %q: %s", text, want)
	}
	return nil
}

// String writes what UnmarshalText reads.
func (l LoginSpec) String() string {
	s := "issuer=" + l.Issuer + ",role=" + l.Role
	for _, f := range [][2]string{{"name", l.Name}, {"client", l.Client}, {"secret-file", l.SecretFile}, {"scopes", l.Scopes}} {
		if f[1] != "" {
			s += "," + f[0] + "=" + f[1]
		}
	}
	return s
}

// Title is what people call it.
func (l LoginSpec) Title() string {
	if u, err := url.Parse(l.Issuer); l.Name == "" && err == nil {
		return u.Host
	}
	return l.Name
}

// Scope returns the parameter scope of a sign-in, which always contains openid.
func (l LoginSpec) Scope() string {
	scopes := strings.Fields(strings.ReplaceAll(cmp.Or(l.Scopes, "profile+email"), "+", " "))
	if !slices.Contains(scopes, "openid") {
		scopes = slices.Insert(scopes, 0, "openid")
	}
	return strings.Join(scopes, " ")
}

// Secret reads the client's, "" if it has none.
func (l LoginSpec) Secret() (string, error) {
	if l.SecretFile == "" {
		return "", nil
	}
	text, err := textfile.Read(l.SecretFile)
	if err != nil {
		return "", fmt.Errorf("console-login: the secret of %s: %w", l.Title(), err)
	}
	if s := strings.TrimSpace(text); s != "" {
		return s, nil
	}
	return "", fmt.Errorf("console-login: the secret of %s: %s is empty", l.Title(), l.SecretFile)
}

func (c *Config) checkLogins(bad func(string, ...any)) {
	if len(c.ConsoleLogins) > LoginsMax {
		bad("%d times console-login: %d at most", len(c.ConsoleLogins), LoginsMax)
	}
	seen := map[string]bool{}
	for _, l := range c.ConsoleLogins {
		u, err := url.Parse(l.Issuer)
		switch {
		case err != nil || u.Scheme != "https" || u.Host == "" || u.RawQuery != "" || u.Fragment != "":
			bad("console-login: issuer %q: want the address that the provider calls itself, as in https://login.example.com", l.Issuer)
		case !regexp.MustCompile(`^arn:aws:iam::\d{12}:role/.`).MatchString(l.Role):
			bad("console-login: role %q: want its ARN, which 'aws iam get-role' shows: arn:aws:iam::123456789012:role/NAME", l.Role)
		case seen[l.Title()]:
			bad("console-login: two are called %s: give them names, as in name=Staff", l.Title())
		}
		seen[l.Title()] = true
	}
}
