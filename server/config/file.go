package config

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"

	"cairn/storage/base/textfile"
)

// FileFlag is the flag that names the configuration file. The file is read when the flag is parsed. Flags and variables
// take precedence over it.
type FileFlag struct {
	path   string
	empty  bool              // there is not even a comment
	values map[string]string // of the keys that are flags too
	drives []DriveSpec
	rootAK string
	rootSK string
	accs   []Account
}

// Path is the file's name, or empty.
func (f FileFlag) Path() string { return f.path }

// String returns the path, so that formatting a flag never reveals the secrets in its file.
func (f FileFlag) String() string { return f.path }

// UnmarshalText reads the file of that name.
func (f *FileFlag) UnmarshalText(text []byte) error {
	content, err := textfile.Read(string(text))
	if err != nil {
		return fmt.Errorf("configuration file: %w", err)
	}
	*f = FileFlag{path: string(text), empty: strings.TrimSpace(content) == ""}
	return f.parse(content)
}

// BeforeResolve is called by kong once it knows the flag. It applies the file's values with lower precedence than flags
// and variables. (kong would let a resolver win over variables, so a flag whose variable is set is left alone.)
//
// A command may have a flag of its own with the name of a setting: "cluster leave --zone" is a zone to empty, not the
// server's zone. A flag is the setting only if it also has the setting's variable.
func (FileFlag) BeforeResolve(ctx *kong.Context, trace *kong.Path) error {
	f, ok := ctx.FlagValue(trace.Flag).(FileFlag)
	if !ok {
		return fmt.Errorf("configuration file: unexpected flag %s", trace.Flag.Name)
	}
	ctx.AddResolver(kong.ResolverFunc(func(_ *kong.Context, _ *kong.Path, flag *kong.Flag) (any, error) {
		if !slices.Contains(flag.Envs, settingVariable(flag.Name)) {
			return nil, nil
		}
		for _, env := range flag.Envs {
			// An empty list of nodes to join says nothing, and must not hide the file's: the node might begin a cluster of its
			// own.
			if v, ok := os.LookupEnv(env); ok && (flag.Name != "join" && flag.Name != "peers" || strings.Trim(v, ", ") != "") {
				return nil, nil
			}
		}
		if v, ok := f.values[flag.Name]; ok {
			return v, nil
		}
		return nil, nil
	}))
	return nil
}

// settingVariable returns the environment variable of the server's flag with this name, "" if it has none.
func settingVariable(flag string) string {
	for field := range reflect.TypeFor[Config]().Fields() {
		if field.Tag.Get("name") == flag {
			return field.Tag.Get("env")
		}
	}
	return ""
}

// fill sets the fields of c that only the file can contain.
func (f *FileFlag) fill(c *Config) {
	if len(c.Drives) == 0 && len(f.drives) > 0 {
		c.Drives = f.drives
	}
	c.RootAccessKey, c.RootSecretKey = f.rootAK, f.rootSK
	c.Accounts = slices.Clone(f.accs)
}

// Keys are the keys that a configuration file may have, in the order of Config.
func Keys() []string {
	var keys []string
	for field := range reflect.TypeFor[Config]().Fields() {
		key := field.Tag.Get("key")
		if key == "" {
			key = field.Tag.Get("name")
		}
		switch key {
		case "", "config":
		case "drive", "domain": // lists: the plural reads better
			keys = append(keys, key+"s")
		default:
			keys = append(keys, key)
		}
	}
	return keys
}

func (f *FileFlag) parse(text string) error {
	file, err := parser.ParseBytes([]byte(text), 0)
	if err != nil {
		return f.explain(text, err)
	}
	f.values = map[string]string{}
	seen, keys := map[string]bool{}, Keys()
	for _, doc := range file.Docs {
		var pairs []*ast.MappingValueNode
		switch body := doc.Body.(type) {
		case nil, *ast.NullNode, *ast.CommentGroupNode:
		case *ast.MappingNode:
			pairs = body.Values
		case *ast.MappingValueNode:
			pairs = []*ast.MappingValueNode{body}
		default:
			line := body.GetToken().Position.Line
			return fmt.Errorf("%s:%d: want lines of the form key: value, with a space after the colon", f.path, line)
		}
		for _, pair := range pairs {
			key := pair.Key.GetToken().Value
			where := fmt.Sprintf("%s:%d: %s", f.path, pair.Key.GetToken().Position.Line, key)
			if !slices.Contains(keys, key) {
				return fmt.Errorf("%s is not a key%s; the keys are %s", where, Suggest(key, keys), strings.Join(keys, ", "))
			}
			if seen[key] {
				return fmt.Errorf("%s is given twice", where)
			}
			seen[key] = true
			err := f.set(key, pair)
			var placed yaml.Error
			switch {
			case errors.As(err, &placed):
				return f.explain(text, err)
			case err != nil:
				return fmt.Errorf("%s: %w", where, err)
			}
		}
	}
	return nil
}

// explain says where the file is wrong and how. The library would show the lines around it, and they may hold secrets.
func (f *FileFlag) explain(text string, err error) error {
	var placed yaml.Error
	if !errors.As(err, &placed) || placed.GetToken() == nil {
		return fmt.Errorf("%s: %w", f.path, err)
	}
	at, says := placed.GetToken(), placed.GetMessage()
	if strings.Contains(says, "alias") { // it would name the rest of a secret that begins with *
		says = "this * refers to an anchor (&) that does not exist"
	}
	message := cmp.Or(misplaced(text, at.Position.Line),
		says+" (a value with : or # in it, or with a sign in front, needs quotes)")
	if _, ok := errors.AsType[*yaml.UnknownFieldError](err); ok {
		known := []string{"name", "id", "access_key", "secret_key", "path", "zone", "label"}
		message = fmt.Sprintf("%s is not known here%s", at.Value, Suggest(at.Value, known))
	}
	return fmt.Errorf("%s:%d: %s", f.path, at.Position.Line, message)
}

// misplaced explains a line that is in the wrong place, for example because it was uncommented without the line above
// it, or kept the space after the comment sign. It returns "" for any other line.
func misplaced(text string, line int) string {
	lines := strings.Split(text, "\n")
	if line < 1 || line > len(lines) {
		return ""
	}
	is := strings.TrimSpace(lines[line-1])
	indented := strings.HasPrefix(lines[line-1], " ")
	switch {
	case strings.HasPrefix(strings.TrimLeft(lines[line-1], " "), "\t"):
		return "the line begins with a tab: use spaces"
	case strings.HasPrefix(is, "- "):
		return "this list item does not belong to a key: the line with the key, such as drives:, must be above it, without a # in front"
	case indented && regexp.MustCompile(`^[a-z-]+:( |$)`).MatchString(is):
		return "the line begins with a space: remove it"
	case regexp.MustCompile(`^[a-z-]+ *(=|:[^ ])`).MatchString(is):
		return "want a line of the form key: value, with a colon and a space"
	}
	return ""
}

// curly finds text in typographic quotation marks, which a word processor puts in place of plain ones. To YAML they are
// part of the text.
type curly struct{ found *ast.StringNode }

// Visit implements ast.Visitor.
func (c *curly) Visit(node ast.Node) ast.Visitor {
	if n, ok := node.(*ast.StringNode); ok && c.found == nil && strings.IndexAny(n.Value, "“”„‘’‚«»") == 0 {
		c.found = n
	}
	return c
}

// set takes one key of the file.
func (f *FileFlag) set(key string, pair *ast.MappingValueNode) error {
	var before []Account
	if key == "accounts" { // see accountNodes
		if err := yaml.NodeToValue(pair.Value, &before, yaml.Strict()); err != nil {
			return err
		}
	}
	ast.Walk(asTyped{}, pair)
	if c := (&curly{}); key != "accounts" { // whose names may be any text
		if ast.Walk(c, pair.Value); c.found != nil {
			return fmt.Errorf("%s has typographic quotation marks: use \" or leave them out", c.found.Value)
		}
	}
	switch key {
	case "drives":
		drives, err := driveNodes(pair.Value)
		if f.drives = drives; err == nil && len(drives) == 0 {
			f.values["drive"] = "" // for RejectEmpty
		}
		return err
	case "accounts":
		accounts, err := accountNodes(pair.Value, before)
		f.accs = accounts
		return err
	case "domains", "join", "peers", "compat-cors-origins", "trusted-proxies":
		var list []string
		if _, ok := pair.Value.(*ast.SequenceNode); !ok {
			list = make([]string, 1)
			if err := yaml.NodeToValue(pair.Value, &list[0]); err != nil {
				return err
			}
		} else if err := yaml.NodeToValue(pair.Value, &list, yaml.Strict()); err != nil {
			return err
		}
		if key == "domains" {
			key = "domain" // the name of the flag
		}
		if text := strings.Join(list, ","); text != "" || !mayBeEmpty(key) {
			f.values[key] = text
		}
	case "root-access-key":
		return yaml.NodeToValue(pair.Value, &f.rootAK, yaml.Strict())
	case "root-secret-key":
		return yaml.NodeToValue(pair.Value, &f.rootSK, yaml.Strict())
	default:
		var v any
		if err := yaml.NodeToValue(pair.Value, &v); err != nil {
			return err
		}
		switch v := v.(type) {
		case nil:
			return errors.New("has no value: give it one, or leave the line out")
		case []any, map[string]any:
			return errors.New("want one value")
		default:
			f.values[key] = fmt.Sprint(v)
		}
	}
	return nil
}

// asTyped converts a YAML number or boolean back to the text that was typed: the access key 0123456 is not the number
// 42798. Settings that are numbers or booleans are parsed from that text, like flags.
type asTyped struct{}

// Visit implements ast.Visitor.
func (v asTyped) Visit(node ast.Node) ast.Visitor {
	text := func(n ast.Node) ast.Node {
		switch n.(type) {
		case *ast.IntegerNode, *ast.FloatNode, *ast.BoolNode, *ast.InfinityNode, *ast.NanNode:
			return ast.String(n.GetToken())
		}
		return n
	}
	switch n := node.(type) {
	case *ast.MappingValueNode:
		n.Value = text(n.Value)
	case *ast.SequenceNode:
		for i := range n.Values {
			n.Values[i] = text(n.Values[i])
		}
	case *ast.AnchorNode:
		n.Value = text(n.Value)
	case *ast.TagNode:
		n.Value = text(n.Value)
	}
	return v
}

// accountNodes reads the accounts. before is what YAML makes of them, a number of some texts. An account owns its
// buckets by its id, and the ids in stores follow from that: so they still do.
func accountNodes(node ast.Node, before []Account) ([]Account, error) {
	var accounts []Account
	if err := yaml.NodeToValue(node, &accounts, yaml.Strict()); err != nil {
		return nil, err
	}
	for i := range accounts {
		switch a, old := &accounts[i], before[i]; {
		case a.ID != old.ID:
			return nil, fmt.Errorf("the id %s of account %s has to be in quotes: %q for this id, or %q for the one that it was taken for in releases before this", a.ID, a.Name, a.ID, old.ID)
		case a.ID == "" && a.Name != old.Name:
			a.ID = AccountID(old.Name)
		}
	}
	return accounts, nil
}

// driveNodes reads a list of {path, zone, label} or of the flag's own words.
func driveNodes(node ast.Node) ([]DriveSpec, error) {
	list, ok := node.(*ast.SequenceNode)
	if !ok {
		return nil, errors.New("want a list, each with path and zone")
	}
	var drives []DriveSpec
	for _, n := range list.Values {
		var d DriveSpec
		if s, ok := n.(*ast.StringNode); ok {
			if err := d.UnmarshalText([]byte(s.Value)); err != nil {
				return nil, err
			}
		} else if err := yaml.NodeToValue(n, (*plainDrive)(&d), yaml.Strict()); err != nil {
			return nil, err
		}
		if d.Path == "" {
			return nil, fmt.Errorf("drive %d has no path", len(drives)+1)
		}
		drives = append(drives, d)
	}
	return drives, nil
}

// plainDrive is DriveSpec without UnmarshalText, which YAML would call.
type plainDrive DriveSpec

// Suggest names the known word that the unknown one may be meant as, if there is one.
func Suggest(word string, known []string) string {
	if k := nearest(word, known, min(3, len(word)/3)); k != "" {
		return fmt.Sprintf(" (did you mean %s?)", k)
	}
	for _, k := range known {
		if p := plain(word); len(p) >= 4 && (strings.HasPrefix(plain(k), p) || strings.HasSuffix(plain(k), p)) {
			return fmt.Sprintf(" (did you mean %s?)", k)
		}
	}
	return ""
}
