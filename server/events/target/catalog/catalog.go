// Package catalog knows the settings of each kind of target, and opens targets. Package kinds has
// all kinds.
//
// # Settings
//
// All settings are text, with names in lower case and dashes. A setting has the same name in every
// kind: timeout is always a duration such as 10s, and TLS connections use tls, ca-file and so on.
// An empty value means none.
//
// # Secrets
//
// Settings that are secrets are passed separately. They are stored encrypted with AES-256-GCM under
// a key of the store, bound to the names of the target and of the setting. So an
// encrypted value cannot be moved to a place from which it would be sent to another receiver.
// Errors of this package name secrets and never contain them.
package catalog

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"cairn/proto/metapb"
	"cairn/server/events/target"
	"cairn/storage/base/errs"
	"cairn/storage/base/textfile"
)

// Limits of a target.
const (
	NameMax    = 80       // characters of its name
	SettingMax = 64 << 10 // bytes of one setting or secret
)

// Setting is a setting of a kind of target.
type Setting struct {
	Name        string // lower case with dashes, as in --set NAME=VALUE
	Help        string
	Secret      bool // never shown, and stored sealed
	MayBeSecret bool // the operator chooses whether it is a secret
	Lines       bool // may have several lines, as PEM does
	Required    bool
	Default     string
}

// Kind is a kind of target.
type Kind struct {
	Name     string
	Help     string
	Settings []Setting // in the order for people
	// Adapter converts a target's settings; nil: nothing is ever sent.
	Adapter func(*Values) *Adapter
}

// Catalog contains the kinds that a process supports, by name.
type Catalog []Kind

// LogKind is the kind of targets whose events are kept, but never sent.
const LogKind = "log"

// Validate reports a problem with a target's name, kind, settings or secrets, and how to fix it. It does not connect to
// the target. Errors are InvalidArgument.
func (c Catalog) Validate(t *metapb.SysTarget, secrets map[string]string) error {
	if t.GetCloudEvents() && t.GetMinioFormat() {
		return errs.New(errs.InvalidArgument, "target", t.Name, "a target has one message format: choose either CloudEvents or MinIO's format")
	}
	_, err := c.check(t, secrets)
	if err == nil {
		err = c.plausible(t.Kind, secrets)
	}
	if err != nil {
		return errs.New(errs.InvalidArgument, "target", t.GetName(), err.Error())
	}
	return nil
}

// plausible rejects secrets that probably come from a wrong file or variable. For example, an empty secret would leave
// requests unsigned. Open does not call it, because existing targets may have such secrets.
func (c Catalog) plausible(kind string, secrets map[string]string) error {
	k, err := c.kindOf(kind)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(secrets)) {
		s, err := k.setting(name)
		if err != nil {
			return err
		}
		switch _, err := textfile.Line(secrets[name]); {
		case errors.Is(err, textfile.ErrEmpty):
			return fmt.Errorf("the secret %s is empty: check the file or variable that it came from, or leave it out", name)
		case err != nil && !s.Lines:
			return fmt.Errorf("the secret %s has several lines, and one is expected: check the file or variable that it came from", name)
		}
	}
	return nil
}

// Open returns the target. It does not connect, or tolerates that the target is unreachable. For the kind log, it
// returns nil.
func (c Catalog) Open(t *metapb.SysTarget, secrets map[string]string) (target.Target, error) {
	a, err := c.check(t, secrets)
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "target", t.GetName(), err.Error())
	}
	if a == nil {
		return nil, nil
	}
	to, err := a.open()
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "target", t.GetName(), err.Error())
	}
	return to, nil
}

// check returns the validated adapter of the target, or nil for the kind log.
func (c Catalog) check(t *metapb.SysTarget, secrets map[string]string) (*Adapter, error) {
	if !word(t.GetName()) {
		return nil, fmt.Errorf("give the name as 1 to %d letters, digits, dots, underscores and hyphens, and not as . or ..: ARNs end with it", NameMax)
	}
	if t.AgeMaxMs < 0 {
		return nil, errors.New("the time that an event may wait is negative")
	}
	if _, ok := metapb.WhenFull_name[int32(t.WhenFull)]; !ok {
		return nil, errors.New("what happens when the queue is full is either drop or hold")
	}
	k, err := c.kindOf(t.Kind)
	if err != nil {
		return nil, err
	}
	v, err := read(k, t, secrets)
	if err != nil || k.Adapter == nil {
		return nil, err
	}
	if _, err := target.ParseConcurrency(v.given[target.ConcurrencySetting]); err != nil {
		return nil, err
	}
	a := k.Adapter(v)
	if v.err != nil {
		return nil, v.err
	}
	return a, a.validate()
}

func (c Catalog) kindOf(name string) (*Kind, error) {
	var names []string
	for _, k := range c {
		if k.Name == name {
			return &k, nil
		}
		names = append(names, k.Name)
	}
	return nil, fmt.Errorf("there is no kind %.40q%s; kinds are %s", name, meant(name, names), strings.Join(names, ", "))
}

// word reports whether a text can be the name of a target. URLs with "." or ".." would lead elsewhere.
func word(s string) bool {
	if s == "" || s == "." || s == ".." || len(s) > NameMax {
		return false
	}
	for _, c := range []byte(s) {
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '-' && c != '_' && c != '.' {
			return false
		}
	}
	return true
}

// read collects the settings of a target and rejects those that its kind does not have.
func read(k *Kind, t *metapb.SysTarget, secrets map[string]string) (*Values, error) {
	v := &Values{kind: k, given: make(map[string]string, len(t.Settings)+len(secrets))}
	seen := make(map[string]bool, len(t.Settings))
	for _, kv := range t.Settings {
		if seen[kv.Name] {
			return nil, fmt.Errorf("the setting %.40q is given twice: remove one", kv.Name)
		}
		seen[kv.Name] = true
		s, err := k.setting(kv.Name)
		switch {
		case err != nil:
			return nil, err
		case s.Secret:
			return nil, fmt.Errorf("%s is a secret: give it as one, and not among the settings, which are shown", s.Name)
		case len(kv.Value) > SettingMax:
			return nil, fmt.Errorf("%s is longer than %d bytes", s.Name, SettingMax)
		}
		v.given[s.Name] = strings.TrimPrefix(kv.Value, "\ufeff") // a file has this at its start if its contents were passed as a value
	}
	for name, value := range secrets {
		s, err := k.setting(name)
		switch {
		case err != nil:
			return nil, err
		case seen[name]:
			return nil, fmt.Errorf("%s is both a setting and a secret: remove the setting", s.Name)
		case !s.Secret && !s.MayBeSecret:
			return nil, fmt.Errorf("%s is no secret: give it among the settings", s.Name)
		case len(value) > SettingMax:
			return nil, fmt.Errorf("%s is longer than %d bytes", s.Name, SettingMax)
		}
		v.given[s.Name] = value
	}
	for _, s := range k.Settings {
		if s.Required && v.given[s.Name] == "" {
			how := "setting"
			if s.Secret {
				how = "secret"
			}
			return nil, fmt.Errorf("the %s %s is missing: %s", how, s.Name, s.Help)
		}
	}
	return v, nil
}

// setting returns a setting by its name.
func (k *Kind) setting(name string) (Setting, error) {
	names := make([]string, len(k.Settings))
	for i, s := range k.Settings {
		if s.Name == name {
			return s, nil
		}
		names[i] = s.Name
	}
	if len(names) == 0 {
		return Setting{}, fmt.Errorf("a target of kind %s has no settings: remove %.40q", k.Name, name)
	}
	return Setting{}, fmt.Errorf("a target of kind %s has no setting %.40q%s; it has %s", k.Name, name, meant(name, names), strings.Join(names, ", "))
}

// meant suggests the names that are most similar to a wrong one. It returns "" if none is similar.
func meant(wrong string, names []string) string {
	wrong = strings.ToLower(strings.ReplaceAll(wrong, "_", "-"))
	if len(wrong) > 40 {
		return ""
	}
	best := max(2, len(wrong)/3) + 1
	var near []string
	for _, n := range names {
		switch d := distance(wrong, n); {
		case d < best:
			best, near = d, []string{n}
		case d == best && len(near) > 0:
			near = append(near, n)
		}
	}
	if len(near) == 0 {
		return ""
	}
	return " (did you mean " + strings.Join(near, " or ") + "?)"
}

// distance returns the Levenshtein distance: how many characters must be changed, inserted or deleted.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		corner := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := corner
			if a[i] != b[j] {
				cost++
			}
			corner = row[j+1]
			row[j+1] = min(cost, row[j]+1, corner+1)
		}
	}
	return row[len(b)]
}
