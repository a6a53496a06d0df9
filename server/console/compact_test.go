package console

import (
	"io/fs"
	"strings"
	"testing"
)

func TestCompactScriptKeepsLiteralsAndLines(t *testing.T) {
	for script, want := range map[string]string{
		"// it's a comment\n  return f(a, b); // too":            "\nreturn f(a,b);",
		`f('a, \' // b', '\\', c)`:                               `f('a, \' // b','\\',c)`,
		"x = `a, ${f('b')} // c`, y":                             "x=`a, ${f('b')} // c`,y",
		"x = `a ${b ? `c, d` : e}, f`, y":                        "x=`a ${b ? `c, d` : e}, f`, y",
		"x = `a\\`, b`, y":                                       "x=`a\\`, b`, y",
		`if (a > b) { x = a + +b + 'c; }'; }`:                    `if(a>b){x=a+ +b+'c; }'}`,
		`x = /a, '\//.test(y)`:                                   `x=/a, '\//.test(y)`,
		`x = "a, b"`:                                             `x="a, b"`,
		"a = b;\nc();\n[d] = e;\n(f)();":                         "a=b\nc();\n[d]=e;\n(f)();",
		`f((a) => a, async (b) => (c) => b, (d, e) => '(f) =>')`: `f(a=>a,async(b)=>c=>b,(d,e)=>'(f) =>')`,
		"f([a,\n], b,\n)":                                        "f([a\n],b\n)",
		`x = a - -b`:                                             `x=a - -b`,
	} {
		if got := string(compactScript([]byte(script))); got != want+"\n" {
			t.Errorf("%q becomes %q, want %q and a newline", script, got, want)
		}
	}
}

func TestCompactStyleKeepsStringsAndDescendantSelectors(t *testing.T) {
	const style = `/* it's */.a :hover, .b > i { content: "x, y"; top: calc(1px + 2px); }`
	const want = `.a :hover,.b>i{content:"x, y";top:calc(1px + 2px)}`
	if got := string(compactStyle([]byte(style))); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNoLiteralOfAScriptSpansLines(t *testing.T) {
	names, err := fs.Glob(app, "app/*.js")
	if err != nil || len(names) == 0 {
		t.Fatalf("found %v (%v), want the scripts", names, err)
	}
	for _, name := range names {
		text, err := app.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			if strings.Count(line, "`")%2 != 0 || strings.HasSuffix(line, "\\\n") {
				t.Errorf("%s has %q, want each literal on one line for compactScript", name, line)
			}
		}
	}
}
