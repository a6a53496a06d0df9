//go:build e2e && long

package e2e

import (
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"cairn/test/testkit"
)

// TestDocsInlineClientCommandsWork runs the complete commands for clients that the manual has in sentences and tables
// instead of blocks.
func TestDocsInlineClientCommandsWork(t *testing.T) {
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	told := func(page, beginning string) string {
		t.Helper()
		text, err := os.ReadFile(testkit.RepoPath("docs", page))
		if err != nil {
			t.Fatal(err)
		}
		m := regexp.MustCompile("`(" + regexp.QuoteMeta(beginning) + "[^`]*)`").FindSubmatch(text)
		if m == nil {
			t.Fatalf("docs/%s has no command that begins with %q", page, beginning)
		}
		return strings.NewReplacer(" B ", " photos ", "'B/", "'photos/", "=V'", "='$version", "-id V", "-id $version").Replace(string(m[1]))
	}
	p, dir := start(t), t.TempDir()
	// The proxy stands in for DNS: clients of S3 Control put the account number before the host name.
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Host = p.host }})
	defer proxy.Close()
	_, port, _ := strings.Cut(p.host, ":")
	versions := told("guides/undo.md", "aws s3api list-object-versions")
	script := []string{
		"aws s3 mb s3://photos",
		"aws s3api put-bucket-versioning --bucket photos --versioning-configuration Status=Enabled",
		"for text in first second; do echo $text | aws s3 cp - s3://photos/KEY; done",
		"version=$(" + versions + " | jq -r .Versions[1].VersionId)",
		told("guides/undo.md", "aws s3api copy-object"),
		"aws s3 rm s3://photos/KEY",
		"version=$(" + versions + " | jq -r .DeleteMarkers[0].VersionId)",
		told("guides/undo.md", "aws s3api delete-object"),
		`test "$(aws s3 cp s3://photos/KEY -)" = first`,

		`aws s3api put-bucket-lifecycle-configuration --bucket photos --lifecycle-configuration '{"Rules": [{"ID": "old", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": 60}}]}'`,
		told("guides/storage-classes.md", "aws s3api get-bucket-lifecycle-configuration"),

		"aws iam create-group --group-name editors",
		told("guides/access.md", "aws iam attach-group-policy"),

		"account=$(aws sts get-caller-identity --query Account --output text)",
		"export AWS_ENDPOINT_URL=http://localhost:" + port + " http_proxy=" + proxy.URL + " no_proxy=127.0.0.1",
		told("guides/access.md", "aws s3control"),
		"aws s3control get-public-access-block --account-id $account | jq -e .PublicAccessBlockConfiguration.BlockPublicPolicy",

		"openssl genpkey -algorithm ed25519 -aes256 -pass pass:secret -out KEY",
		told("guides/tls-and-proxies.md", "openssl pkey") + " -passin pass:secret", // instead of the prompt
		"grep -q 'BEGIN PRIVATE KEY' NEW",
	}
	env := append(p.env(), "PATH="+filepath.Dir(bin)+":"+awsOnPath(t)+":"+os.Getenv("PATH"), "HOME="+dir, "CAIRN_DATA_DIR="+p.data, "CAIRN_ADMIN_LISTEN="+p.admin)
	command(t, env, dir, "bash", "-xeuo", "pipefail", "-c", strings.Join(script, "\n"))
}
