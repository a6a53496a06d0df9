package apply

import (
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"

	"cairn/test/testkit"
)

var update = flag.Bool("update", false, "write docs/reference/apply.schema.json")

func TestPublishedSchemaFollowsTheTable(t *testing.T) {
	want, err := json.MarshalIndent(Schema(), "", "  ")
	testkit.Must(t, err)
	path := testkit.RepoPath("docs", "reference", "apply.schema.json")
	if want = append(want, '\n'); *update {
		testkit.Must(t, os.WriteFile(path, want, 0o644))
	}
	if got, _ := os.ReadFile(path); string(got) != string(want) {
		t.Error("the schema is outdated: run go test ./cmd/cairn/apply -run TestPublishedSchema -update")
	}
}

func TestEveryFieldIsTestedAndDocumented(t *testing.T) {
	page, err := os.ReadFile(testkit.RepoPath("docs", "guides", "apply.md"))
	testkit.Must(t, err)
	for todo, file := []shape{fileShape()}, everything(t); len(todo) > 0; todo = todo[1:] {
		if todo[0].item != nil {
			todo = append(todo, *todo[0].item)
		}
		for _, f := range todo[0].fields {
			if todo = append(todo, f); !strings.Contains(file, f.name+":") {
				t.Errorf("testdata/everything.yaml lacks %s", f.name)
			}
			if ours := f.name[0] >= 'a' && todo[0].name != "limits"; ours && !strings.Contains(string(page), f.name) {
				t.Errorf("docs/guides/apply.md lacks %s", f.name)
			}
		}
	}
}

func TestFilesAsPeopleSaveThemMeanTheSame(t *testing.T) {
	const file = "# größe\nusers:\n  no:\n    groups:\n    - 0123\n    - 1e3\n    tags: {0x1F: True, 1_0: a/😀}\n"
	want := object{"users": object{"no": object{"groups": []any{"0123", "1e3"}, "tags": object{"0x1F": "True", "1_0": "a/😀"}}}}
	wide, err := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+file)))
	testkit.Must(t, err)
	tabs, err := json.MarshalIndent(want, "", "\t")
	testkit.Must(t, err)
	for _, text := range []string{
		file, "\ufeff" + file, strings.ReplaceAll(file, "\n", "\r\n"), string(wide), "---\n" + file, "# note\n---\n" + file + "...\n",
		"---\n---\n# empty\n--- # note\n" + file + "---\n# empty\n---", "%YAML 1.2\n---\n" + file, "--- " + compactJSON(want),
		"users: {no: {groups: # note\n  [0123, 1e3], tags: {0x1F:\n  True, 1_0:\t'a/😀'}}}",
		string(tabs), strings.ReplaceAll(compactJSON(want), "/😀", `\/\ud83d\ude00`),
	} {
		if f, err := Parse("f", []byte(text)); err != nil || !reflect.DeepEqual(f.content, want) {
			t.Errorf("%q gives %v, %v, want %v", text, f, err, want)
		}
	}
}

func TestInvalidFilesAreRejectedWithLineAndAdvice(t *testing.T) {
	bomb := "a0: &a0 [x, x]\n"
	for i := range 20 {
		bomb += fmt.Sprintf("a%d: &a%[1]d [%s]\n", i+1, strings.Repeat(fmt.Sprintf("*a%d, ", i), 9))
	}
	for _, c := range [][2]string{
		{"", "f:1: the file is empty"},
		{"buckets:\n  b:\n    versoning: Enabled", `f:3: buckets.b: unknown field "versoning" (did you mean versioning?)`},
		{"buckets:\n  b:\n    versioning: true", "write Enabled or Suspended"},
		{"buckets:\n  b:\n    policy:\n  c: {}", "f:3: buckets.b.policy: the value is missing"},
		{"buckets:\n  b: {}\n  b: {}", "f:3: \"b\" is already in line 2"},
		{"buckets:\n\tb: {}", "indent with spaces"},
		{"buckets: {b: {tags: {team:name: x}}}", "in quotes, as in"},
		{"buckets: {b: {policy: {Statement: {Action: [s3:*]}}}}", "in quotes, as in"},
		{"name:\u00a0office\nbuckets: {}", "f:1: unexpected key name"},
		{"buckets:\n  b:\n    versioning: Enabled\u200b", `f:3: buckets.b.versioning: "Enabled\u200b" is not valid`},
		{"buckets: [b]", "NAME: VALUE"},
		{"buckets: {b: {limits: {size: 0}}}", "specify none"},
		{"buckets: {b: {historyDays: 1e3}}", "a whole number"},
		{`buckets: {b: {policy: '{"Statement": [], "Statement": []}'}}`, "twice"},
		{"users: {u: {disabled: no}}", "true or false"},
		{"users: {u: {keys: {k: {secret: " + testSecret + "}}}}", "env, file"},
		{"name: *" + testSecret, "no earlier anchor"},
		{"name: “a”", "typographic"},
		{"name: a\n---\nname: b", "f:3: a second document"},
		{"name: a\n---\n---\nusers: {}", "f:4: a second document"},
		{"name: a\r\n--- \r\n# empty\r\n--- # note\r\nusers: {}", "f:5: a second document"},
		{"name: |\n a\n...\n...\nusers: {}", "f:5: a second document"},
		{"name: a\n--- {users: {}}", "f:2: a second document"},
		{"name: a\n...users: {}", "f:2: "},
		{"name: a\n%YAML 1.2\nusers: {}", "f:2: "},
		{"{\"name\": \"a\"}\n{\"users\": {}}", "f:2: "},
		{"{name: a}\nusers: {}", "f:2: "},
		{"  name: a\nusers: {}", "f:2: "},
		{"users:\n    a: {}\n  b: {}", "f:3: "},
		{"users: {}\n- a", "f:2: "},
		{"---\n# empty\n---\n", "f:1: the file is empty"},
		{"a: &a [*a]", "no earlier anchor"},
		{strings.Repeat("[", 4<<20), "brackets"},
		{bomb, "aliases expand"},
		{strings.Repeat("#", 5<<20), "larger than 4 MiB"},
		{strings.Repeat("[", 50_000), "nested too deeply"},
		{strings.Repeat("- ", 50_000), "nested too deeply"},
		{strings.Repeat("k", 50_000) + ": [a]", "bytes of keys"},
		{strings.Repeat("a: b\n", 20_000), "split the file"},
		{strings.Repeat("a:\n"+strings.Repeat(" a: b\n", 9999), 7), "too many long maps"},
		{strings.Repeat("-\n", 5000), "no value"},
		{"{" + strings.Repeat("a,", 5000) + "}", "no value"},
		{strings.Repeat("!a ", 5000), "tags are not supported"},
		{strings.Repeat("&a ", 5000), "no value"},
	} {
		if _, err := Parse("f", []byte(c[0])); err == nil || !strings.Contains(err.Error(), c[1]) || strings.Contains(err.Error(), testSecret) {
			t.Errorf("%.60q returns %v, want %q and no secret", c[0], err, c[1])
		}
	}
}

// FuzzParse checks that no file causes a panic, and that every text survives an export.
func FuzzParse(f *testing.F) {
	for _, text := range []string{everything(f), "<<", "~", "a: b", "a:", " #", "\x1b\u202e\\\"\n", "2030-01-01", "<<a", ".inf", "", "“", "\U000e0001"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = Parse("f", data)
		text := strings.ToValidUTF8(string(data[:min(len(data), 200)]), "")
		want := object{"users": object{"u": object{"tags": object{text: text}, "groups": []any{text}}}}
		written := (&Exported{content: want}).YAML()
		if got, err := Parse("f", []byte(written)); err != nil || !reflect.DeepEqual(got.content, want) {
			t.Errorf("%s gives %v, %v, want %q", written, got, err, text)
		}
	})
}
