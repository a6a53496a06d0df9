package mc

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"cairn/s3api/auth/sigv4"
)

func TestPreserveWarnsAndStillCopies(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("<ListBucketResult/>")) }))
	defer server.Close()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a.txt"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for command, warns := range map[string]bool{"cp -r --preserve": true, "mirror -a": true, "cp -r": false} {
		var out, warnings strings.Builder
		code := Run(t.Context(), append(strings.Fields(command), "--config-dir", t.TempDir(), dir, "local/bucket"), Env{
			Getenv: func(string) string { return "" }, Stdout: &out, Stderr: &warnings,
			Local: func() (string, sigv4.Keys) { return server.URL, sigv4.Keys{AccessKey: "key", SecretKey: "secret"} },
		})
		if code != 0 || !strings.Contains(out.String(), "a.txt") || strings.Contains(warnings.String(), "--preserve has no effect") != warns {
			t.Errorf("%s: got %d, %q and %q, want a copy, with a warning: %t", command, code, &out, &warnings, warns)
		}
	}
}

func TestAliasIsSavedInAReadOnlyContainer(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte("<ListAllMyBucketsResult/>"))
	}))
	defer server.Close()
	home := filepath.Join(t.TempDir(), "home")
	if err := os.Symlink("missing/home", home); err != nil { // not even root can create a directory in it
		t.Fatal(err)
	}
	variables := map[string]string{"HOME": home, "CAIRN_CONFIG": filepath.Join(t.TempDir(), "cairn-minio.yaml")}
	for _, command := range []string{"alias set store " + server.URL + " key long-secret", "alias list store"} {
		var out strings.Builder
		code := Run(t.Context(), strings.Fields(command), Env{
			Getenv: func(name string) string { return variables[name] }, Stdout: &out, Stderr: &out,
			Local: func() (string, sigv4.Keys) { return server.URL, sigv4.Keys{} },
		})
		if code != 0 {
			t.Errorf("%s: got %d and %q, want success", command, code, &out)
		}
	}
}

func TestImportedRulesGetS3sFormAndKeepTheirConditions(t *testing.T) {
	const tag = "<Tag><Key>k</Key><Value></Value></Tag>"
	for members, want := range map[string]string{
		`"Prefix":"a/"`: "<Filter><Prefix>a/</Prefix></Filter>",
		`"Filter":{"Prefix":"","And":{},"Tag":{}}`:      "<Filter></Filter>",
		`"Filter":{"And":{"Prefix":"a/"}}`:              "<Filter><Prefix>a/</Prefix></Filter>",
		`"Filter":{"Tag":{"Key":"k","Value":""}}`:       "<Filter>" + tag + "</Filter>",
		`"Filter":{"ObjectSizeLessThan":0}`:             "<Filter><ObjectSizeLessThan>0</ObjectSizeLessThan></Filter>",
		`"Filter":{"ObjectSizeGreaterThan":5000000000}`: "<Filter><ObjectSizeGreaterThan>5000000000</ObjectSizeGreaterThan></Filter>",

		`"prefix":"a/","filter":{"tags":[{"key":"k","value":""}]}`: "<Filter><And><Prefix>a/</Prefix>" + tag + "</And></Filter>",

		`"Expiration":{"Days":1,"ExpiredObjectDeleteMarker":false},"Transition":null`: "<Expiration><Days>1</Days></Expiration><Filter></Filter>",
	} {
		rules, err := parseRules(`{"Rules":[{` + members + `}]}`)
		if err != nil {
			t.Errorf("%s: got %v, want a rule", members, err)
		} else if got := string(rules[0].Encode()); got != "<Rule>"+want+"</Rule>" {
			t.Errorf("%s: got %s, want %s", members, got, want)
		}
	}
	for filter := range strings.FieldsSeq(`{"Prefx":"a/"} "a/" {"And":"a/"} {"Tag":"k=v"} {"Prefix":{"Value":"a/"}} {"Prefix":false}`) {
		if _, err := parseRules(`{"Rules":[{"Filter":` + filter + `}]}`); err == nil {
			t.Errorf("the filter %s is accepted, want an error instead of a rule for all objects", filter)
		}
	}
}

func TestAdviceNamesOnlyWhatTheImageHas(t *testing.T) {
	for name, advice := range alternatives() {
		if cmd, _ := findCommand(strings.Fields(name)); cmd != nil || strings.Contains(advice, "aws") || strings.Contains(advice, "rclone") {
			t.Errorf("%s: got the advice %q, want one with the image's programs, for an unsupported command", name, advice)
		}
	}
}
