//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"cairn/test/testkit/tier"
)

// awsCLIs are the aws commands of this machine by their major version. Both versions are in use, and they sign, check
// and split differently. Not every system has packages of both: one is enough, and it is said which one is not tested.
func awsCLIs(t *testing.T) map[string]string {
	t.Helper()
	found := map[string]string{}
	for _, cli := range []string{"aws", "/usr/bin/aws", "/usr/local/bin/aws", fromPyPI("aws")} {
		out, err := probeOnce(cli, "--version")
		if m := regexp.MustCompile(`aws-cli/(\d+)\.`).FindSubmatch(out); err == nil && m != nil && found[string(m[1])] == "" {
			found[string(m[1])] = cli
			t.Logf("%s: %s", cli, strings.TrimSpace(string(out)))
		}
	}
	if len(found) == 0 {
		awsTool(t) // says what to install
	}
	for _, major := range []string{"1", "2"} {
		if found[major] == "" {
			t.Logf("NOT TESTED: aws-cli %s, which this machine does not have (test/scripts/tools.sh clients)", major)
		}
	}
	return found
}

// awsInTurn answers the aws command of one version after the other, made ready.
func awsInTurn(t *testing.T) func() string {
	t.Helper()
	clis, turn := slices.Sorted(maps.Values(awsCLIs(t))), 0
	for i, cli := range clis {
		clis[i] = readyAWS(t, cli)
	}
	return func() string {
		turn++
		return clis[turn%len(clis)]
	}
}

// TestAWSCLI uses the commands that copy files, over TLS, where uploads come in signed pieces with a checksum behind
// them.
func TestAWSCLI(t *testing.T) {
	t.Parallel()
	cert, key, pool := selfSigned(t, t.TempDir())
	p := start(t, append(zones(), "--tls-cert", cert, "--tls-key", key)...)
	client := httpsClient(pool)
	for major, cli := range awsCLIs(t) {
		t.Run("version "+major, func(t *testing.T) {
			t.Parallel() // they mostly start Python
			copiesFiles(t, p.endpoint, cli, cert, client, "s3://version-"+major)
		})
	}
}

func copiesFiles(t *testing.T, p endpoint, cli, cert string, client *http.Client, bucket string) {
	dir := t.TempDir()
	tree := filepath.Join(dir, "tree")
	writeTree(t, tree)
	run := func(args ...string) string {
		t.Helper()
		return command(t, append(p.env(), "AWS_CA_BUNDLE="+cert), dir, cli, append([]string{"--endpoint-url", "https://" + p.host}, args...)...)
	}
	run("s3", "mb", bucket)
	run("s3", "sync", "tree", bucket+"/tree")
	run("s3", "sync", bucket+"/tree", "back")
	sameTree(t, tree, filepath.Join(dir, "back"))
	if out := run("s3", "sync", "--exact-timestamps", bucket+"/tree", "back"); strings.Contains(out, "download") { // listings and objects must have the same times
		t.Errorf("a second download:\n%s", out)
	}
	if err := os.Remove(filepath.Join(tree, "README.md")); err != nil {
		t.Fatal(err)
	}
	if out := run("s3", "sync", "--delete", "tree", bucket+"/tree"); strings.Count(out, "delete: ") != 1 || strings.Contains(out, "upload") {
		t.Errorf("a second sync, with one file less:\n%s", out)
	}
	if out := run("s3", "ls", "--recursive", bucket+"/tree/"); strings.Count(out, "\n") != len(treeSums(t, tree)) {
		t.Errorf("ls --recursive:\n%s", out)
	}

	// One server-side copy in parts, and one stream of unknown length each way.
	run("s3", "mv", bucket+"/tree/big/12mib.bin", bucket+"/moved.bin")
	command(t, append(p.env(), "AWS_CA_BUNDLE="+cert), dir, "sh", "-ec", `cli=$1 url=$2 bucket=$3
"$cli" --endpoint-url "$url" s3 cp "$bucket/moved.bin" - | "$cli" --endpoint-url "$url" s3 cp - "$bucket/streamed"`, "sh", cli, "https://"+p.host, bucket)

	// A link is signed by version 2 here and by version 4 there.
	resp, err := client.Get(strings.TrimSpace(run("s3", "presign", bucket+"/streamed")))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	got, n, err := sum(resp.Body)
	if want := treeSums(t, tree)["big/12mib.bin"]; err != nil || resp.StatusCode != http.StatusOK || got != want {
		t.Errorf("by the link: %s, %v, %d bytes with SHA-256 %s, want %s", resp.Status, err, n, got, want)
	}
	run("s3", "rb", "--force", bucket)
}

// TestAWSCLIVersions uses the low-level commands, which say one operation each, on a versioned bucket with locks. Both
// versions of aws-cli take turns.
func TestAWSCLIVersions(t *testing.T) {
	t.Parallel()
	e := anyServer(t, zones()...)
	cli := awsInTurn(t)
	bucket := fmt.Sprintf("awscli-versions-%d", os.Getpid())
	dir := t.TempDir()
	for _, name := range []string{"one", "two"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	api := func(args ...string) string {
		t.Helper()
		return strings.TrimSpace(command(t, e.env(), dir, cli(), append([]string{"--endpoint-url", e.url(), "--output", "text", "s3api"}, append(args, "--bucket", bucket)...)...))
	}
	want := func(got, want string) {
		t.Helper()
		if strings.Join(strings.Fields(got), " ") != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	api("create-bucket", "--object-lock-enabled-for-bucket")
	want(api("get-bucket-versioning"), "Enabled")
	first := api("put-object", "--key", "k", "--body", "one", "--tagging", "a=1", "--metadata", "m=1", "--query", "VersionId")
	sha := api("put-object", "--key", "k", "--body", "two", "--checksum-algorithm", "SHA256", "--query", "[VersionId,ChecksumSHA256]")
	second, _, _ := strings.Cut(sha, "\t")
	want(api("head-object", "--key", "k", "--checksum-mode", "ENABLED", "--query", "[VersionId,ChecksumSHA256]"), strings.Join(strings.Fields(sha), " "))
	want(api("head-object", "--key", "k", "--version-id", first, "--query", "Metadata.m"), "1")
	want(api("list-object-versions", "--query", "Versions[].VersionId"), second+" "+first)
	want(api("get-object-tagging", "--key", "k", "--version-id", first, "--query", "TagSet[].[Key,Value]"), "a 1")
	api("put-object-tagging", "--key", "k", "--version-id", first, "--tagging", "TagSet=[{Key=b,Value=2}]")
	want(api("get-object-tagging", "--key", "k", "--version-id", first, "--query", "TagSet[].[Key,Value]"), "b 2")
	marker := api("delete-object", "--key", "k", "--query", "VersionId")
	want(api("list-object-versions", "--query", "DeleteMarkers[].[VersionId,IsLatest]"), marker+" True")
	api("delete-object", "--key", "k", "--version-id", marker)
	api("get-object", "--key", "k", "--checksum-mode", "ENABLED", "out")
	if got, err := os.ReadFile(filepath.Join(dir, "out")); err != nil || string(got) != "two" {
		t.Errorf("%q, %v", got, err)
	}
	api("put-object-legal-hold", "--key", "k", "--version-id", first, "--legal-hold", "Status=ON")
	want(api("get-object-legal-hold", "--key", "k", "--version-id", first), "LEGALHOLD ON")
	api("put-object-legal-hold", "--key", "k", "--version-id", first, "--legal-hold", "Status=OFF")
	for _, id := range []string{first, second} {
		api("delete-object", "--key", "k", "--version-id", id)
	}
	api("delete-bucket")
}

// TestAWSCLICRT has version 2 move files by its other library, written in C, which asks for an object in pieces at
// once. The one that Debian has forgets an endpoint's port, so the server is at port 80 of a network that has nothing
// else in it.
func TestAWSCLICRT(t *testing.T) {
	t.Parallel()
	cli := awsCLIs(t)["2"]
	if cli == "" {
		t.Fatal("aws-cli 2 is missing: install it with test/scripts/tools.sh clients")
	}
	cli, err := exec.LookPath(cli)
	if err != nil {
		t.Fatal(err)
	}
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	alone := []string{"unshare", "--net"}
	if os.Geteuid() != 0 {
		alone = append(alone, "--map-root-user")
	}
	if out, err := exec.Command(alone[0], append(alone[1:], "ip", "link", "set", "lo", "up")...).CombinedOutput(); err != nil {
		tier.Unavailable(t, "this machine cannot create a network namespace: %v %s", err, out)
	}
	dir := t.TempDir()
	writeTree(t, filepath.Join(dir, "tree"))
	settings := "[default]\ns3 =\n  preferred_transfer_client = crt\n  addressing_style = path\n"
	if err := os.WriteFile(filepath.Join(dir, "aws.cfg"), []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	env := append((endpoint{}).env(), "AWS_CONFIG_FILE=aws.cfg", "CAIRN="+bin, "AWS="+cli)
	t.Log(command(t, env, dir, alone[0], append(alone[1:], "bash", "-euc", `ip link set lo up
"$CAIRN" server --data-dir data --listen 127.0.0.1:80 --admin-listen 127.0.0.1:81 >log 2>&1 &
trap 'kill -9 $!' EXIT
for ((i = 0; i < 600; i++)); do "$CAIRN" health --admin 127.0.0.1:81 >/dev/null 2>&1 && break || sleep 0.1; done
eval "$("$CAIRN" credentials --data-dir data --listen 127.0.0.1:80)"
s3() { "$AWS" --endpoint-url http://127.0.0.1:80 s3 "$@"; }
s3 mb s3://crt
s3 cp --no-progress --recursive tree s3://crt/tree
s3 cp --no-progress --recursive s3://crt/tree back`)...))
	sameTree(t, filepath.Join(dir, "tree"), filepath.Join(dir, "back"))
}
