//go:build integration

package golden

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"cairn/server/config"
	"cairn/server/events/target/kinds"
)

// TestReleasedCommandsAndFlagsRemain reads the manual pages, which the binary generates from its parser.
func TestReleasedCommandsAndFlagsRemain(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if code, _, why := cairn(t.Context(), "manual", dir); code != 0 {
		t.Fatalf("cairn manual: got exit code %d, want 0: %s", code, why)
	}
	pages, err := filepath.Glob(filepath.Join(dir, "*.1"))
	must(t, err)
	m := manual{t: t, facts: facts{}, fields: parserFields(t)}
	for _, page := range pages {
		text, err := os.ReadFile(page)
		must(t, err)
		m.read(strings.NewReplacer(`\-`, "-", `\e`, `\`, `\&`, "").Replace(string(text)))
	}
	check(t, "commands.txt", m.facts)
}

// parserField is a flag or an argument in the source code. Its tag has properties that the manual shows only in prose.
type parserField struct {
	tag    func(key string) (value string, ok bool)
	goType string
}

// parserFields returns the fields of all structs for the parser, by help text. That text connects a field with its
// entry in the manual, so that the names of types and files do not matter.
func parserFields(t *testing.T) map[string][]parserField {
	t.Helper()
	vars, variable := config.FlagDefaults(), regexp.MustCompile(`\$\{(\w+)\}`)
	fields := map[string][]parserField{}
	for path, text := range sources(t, "cmd/cairn", "server") {
		if !strings.Contains(text, ` help:"`) {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, text, parser.SkipObjectResolution)
		must(t, err)
		for node := range ast.Preorder(file) {
			field, ok := node.(*ast.Field)
			if !ok || field.Tag == nil {
				continue
			}
			tag, err := strconv.Unquote(field.Tag.Value)
			must(t, err)
			tag = variable.ReplaceAllStringFunc(tag, func(v string) string { return vars[v[2:len(v)-1]] })
			help := strings.ReplaceAll(reflect.StructTag(tag).Get("help"), "\n", " ")
			fields[help] = append(fields[help], parserField{reflect.StructTag(tag).Lookup, types.ExprString(field.Type)})
		}
	}
	return fields
}

// manual collects the facts of manual pages.
type manual struct {
	t      *testing.T
	facts  facts
	fields map[string][]parserField
}

func (m *manual) read(page string) {
	synopsis := regexp.MustCompile(`\.SH SYNOPSIS\n\.B (.*)\n`).FindStringSubmatch(page)
	if synopsis == nil {
		m.t.Fatalf("want a synopsis in this manual page:\n%s", page)
	}
	command := synopsis[1]
	m.readAs(command, page)
	// The record has these synonyms, which no page lists.
	if other := map[string]string{"cairn user create": "cairn user add", "cairn user delete": "cairn user remove"}[command]; other != "" {
		code, out, _ := cairn(m.t.Context(), append(strings.Fields(other)[1:], "--help")...)
		if code != 0 || !strings.Contains(out, command) {
			m.t.Errorf("want %q to mean %q, got exit code %d and %s", other, command, code, out)
		}
		m.readAs(other, page)
	}
}

// readAs adds the facts of a page for one name of its command.
func (m *manual) readAs(command, page string) {
	var required []string
	for i, arg := range regexp.MustCompile(`(?m)^\.TP\n\.I (.*)\n(.*)$`).FindAllStringSubmatch(page, -1) {
		subject := fmt.Sprintf("%s $%d", command, i+1)
		m.facts.add(subject, m.properties(subject, arg[1], arg[2], true)...)
		if !m.facts.has(subject, "optional") {
			required = append(required, fmt.Sprint("$", i+1))
		}
	}
	flag := regexp.MustCompile(`(?m)^\.TP\n\.B (?:(-\w), )?--([\w-]+)(=)?.*\n(.*)(?:\nVariable: (.*)\.)?$`)
	for _, f := range flag.FindAllStringSubmatch(page, -1) {
		short, name, hasValue, help, variables := f[1], f[2], f[3] != "", f[4], f[5]
		if name == "help" && command != "cairn" { // the parser adds it to every command
			continue
		}
		subject := command + " --" + name
		m.facts.add(subject, map[bool]string{true: "value", false: "switch"}[hasValue])
		if short != "" {
			m.facts.add(subject, "short="+short)
		}
		for variable := range strings.FieldsSeq(strings.ReplaceAll(variables, ",", " ")) {
			m.facts.add(subject, "env="+variable)
		}
		if name == "help" {
			continue
		}
		m.facts.add(subject, m.properties(subject, name, help, false)...)
		// Commands with all of the server's flags have this alias as a hidden flag, so only the parser knows it.
		if name == "admin-listen" && !m.facts.has(subject, "aliases=admin") {
			if code, _, _ := cairn(m.t.Context(), append(strings.Fields(command)[1:], "--admin", "127.0.0.1:1", "--help")...); code == 0 {
				m.facts.add(subject, "aliases=admin")
			}
		}
		for _, property := range m.facts[subject] {
			if alias, ok := strings.CutPrefix(property, "aliases="); ok {
				m.facts.add(command+" --"+alias, m.facts[subject]...)
			}
		}
		if !m.facts.has(subject, "optional") {
			required = append(required, "--"+name)
		}
	}
	// A new required flag or argument is an addition that breaks scripts.
	slices.Sort(required)
	m.facts.add(command, "requires="+cmp.Or(strings.Join(required, ","), "nothing"))
}

// properties returns the properties of the field with a name and a help text.
func (m *manual) properties(subject, name, help string, positional bool) (found []string) {
	for _, field := range m.fields[help] {
		_, isArg := field.tag("arg")
		if own, ok := field.tag("name"); ok && own != name || isArg != positional {
			continue
		}
		if found != nil && !slices.Equal(found, field.properties()) {
			m.t.Errorf("%s: fields with the help text %q have the properties %v and %v: give them different texts",
				subject, help, found, field.properties())
		}
		found = field.properties()
	}
	if found == nil {
		m.t.Errorf("%s: want a struct field with the help text %q, found none", subject, help)
	}
	return found
}

func (f parserField) properties() []string {
	has := func(key string) bool { _, ok := f.tag(key); return ok }
	value, _ := f.tag("default")
	all := []string{"default=" + cmp.Or(value, "(none)")}
	if has("optional") || !has("arg") && !has("required") {
		all = append(all, "optional")
	}
	switch goType := strings.TrimPrefix(f.goType, "*"); {
	case strings.HasPrefix(goType, "[]"):
		separator, _ := f.tag("sep")
		all = append(all, "list="+cmp.Or(separator, ","))
	case goType == "time.Duration":
		all = append(all, "duration")
	case regexp.MustCompile(`^u?int\d*$`).MatchString(goType):
		all = append(all, "integer")
	}
	for _, key := range []string{"aliases", "enum"} {
		if values, ok := f.tag(key); ok {
			for value := range strings.SplitSeq(values, ",") {
				all = append(all, key+"="+value)
			}
		}
	}
	return all
}

func TestReleasedConfigurationRemains(t *testing.T) {
	t.Parallel()
	f := facts{}
	for _, key := range config.Keys() {
		f.add("key " + key)
	}
	for key, element := range map[string]any{"accounts": config.Account{}, "drives": config.DriveSpec{}} {
		for field := range reflect.TypeOf(element).Fields() {
			f.add("key " + key + "[]." + field.Tag.Get("yaml"))
		}
	}
	// These variables have no flag, so no command lists them.
	variable := regexp.MustCompile(`(?i:env)\("([A-Z]+_[A-Z_]+)"\)`)
	for _, text := range sources(t, "cmd/cairn", "server") {
		for _, m := range variable.FindAllStringSubmatch(text, -1) {
			f.add("variable " + m[1])
		}
	}
	for _, kind := range kinds.All() {
		var required []string
		for _, s := range kind.Settings {
			subject := "target " + kind.Name + " " + s.Name
			f.add(subject, map[bool]string{true: "secret", false: "setting"}[s.Secret], "default="+cmp.Or(s.Default, "(none)"))
			if s.Required {
				required = append(required, s.Name)
			}
		}
		slices.Sort(required)
		f.add("target "+kind.Name, "requires="+cmp.Or(strings.Join(required, ","), "nothing"))
	}
	check(t, "config.txt", f)
}
