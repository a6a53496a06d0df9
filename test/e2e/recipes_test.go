//go:build e2e

package e2e

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// recipeShell runs the commands of the recipes in one directory. Its environment has no access key.
type recipeShell struct {
	server *process
	dir    string
	env    []string
}

func newRecipeShell(t *testing.T, p *process) recipeShell {
	t.Helper()
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	return recipeShell{p, dir, []string{"HOME=" + dir, "PATH=" + filepath.Dir(bin) + ":" + os.Getenv("PATH"), "AWS_EC2_METADATA_DISABLED=true",
		"CAIRN_YES=true", "CAIRN_DATA_DIR=" + p.data, "CAIRN_LISTEN=" + p.host, "CAIRN_ADMIN_LISTEN=" + p.admin}}
}

func (s recipeShell) run(t *testing.T, script string) string {
	t.Helper()
	return command(t, s.env, s.dir, "bash", "-euo", "pipefail", "-c", script)
}

// wantOutput expects a text in the output of a command, whether or not the command succeeds.
func (s recipeShell) wantOutput(t *testing.T, line, want string) {
	t.Helper()
	if got := s.run(t, line+" || true"); !strings.Contains(got, want) {
		t.Errorf("%s: want %q in the output, got\n%s", line, want, got)
	}
}

func (s recipeShell) writeFile(t *testing.T, name string, data []byte) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, name), data, 0o600); err != nil {
		t.Fatal(err)
	}
}

// serve runs a script until the test ends.
func (s recipeShell) serve(t *testing.T, script string) {
	t.Helper()
	var log bytes.Buffer
	cmd := exec.Command("bash", "-euc", script)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = s.dir, s.env, &log, &log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("%s\n%.5000s", script, log.Bytes())
		}
	})
}

// client uses the key that a recipe has saved for a user.
func (s recipeShell) client(t *testing.T, user string) *s3.Client {
	t.Helper()
	key := strings.Fields(s.run(t, ". ./"+user+".env; echo $AWS_ACCESS_KEY_ID $AWS_SECRET_ACCESS_KEY"))
	return endpoint{s.server.host, key[0], key[1]}.once()
}

// waitStored waits until rclone has uploaded a file from its cache.
func (s recipeShell) waitStored(t *testing.T, key string, want []byte) {
	t.Helper()
	c := s.server.client()
	wait.Until(t, time.Minute, key+" with its content in the bucket", func() bool {
		got, err := get(t.Context(), c, "files", key)
		return err == nil && bytes.Equal(got, want)
	})
}

func (s recipeShell) wantKeys(t *testing.T, prefix string, want ...string) {
	t.Helper()
	if got, _ := listKeys(t, s.server.client(), &s3.ListObjectsV2Input{Bucket: aws.String("files"), Prefix: &prefix}); !slices.Equal(got, want) {
		t.Errorf("want the objects %q, got %q", want, got)
	}
}

// TestDocsRecipesWork runs the blocks of docs/guides/ that are marked as recipes, with other addresses and paths,
// and checks their results and limits.
func TestDocsRecipesWork(t *testing.T) {
	t.Parallel()
	t.Run("certificate", func(t *testing.T) {
		t.Parallel()
		testCertificateRecipe(t, newRecipeShell(t, prepare(t)))
	})
	t.Run("buckets", func(t *testing.T) {
		t.Parallel()
		s := newRecipeShell(t, start(t))
		s.run(t, replaced(t, told(t, "recipe users"), "127.0.0.1:9000", s.server.host))
		s.run(t, told(t, "recipe public bucket"))
		// Requests that always fail show the limits without a race.
		if _, err := s.server.client().PutBucketPolicy(t.Context(), &s3.PutBucketPolicyInput{Bucket: aws.String("files"), Policy: aws.String(`{"Version": "2012-10-17", "Statement": [
			{"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::files/*/rejected"},
			{"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::files/*/undeletable"}]}`)}); err != nil {
			t.Fatal(err)
		}
		t.Run("sftp", func(t *testing.T) { testSFTPRecipe(t, s) })
		t.Run("webdav", func(t *testing.T) { testWebDAVRecipe(t, s) })
		t.Run("mount", func(t *testing.T) { testMountRecipe(t, s) })
		t.Run("cache", func(t *testing.T) { testCacheRecipe(t, s) })
		t.Run("permissions", func(t *testing.T) { testRecipePermissions(t, s) })
	})
}

func testRecipePermissions(t *testing.T, s recipeShell) {
	ctx, root := t.Context(), s.server.client()
	folders := map[string]string{"sftp": "files/incoming/", "webdav": "files/team/", "mount": "files/projects/", "nfs": "files/media/", "publisher": "downloads/"}
	s.run(t, "cairn bucket private downloads")
	for user := range folders {
		s.wantOutput(t, "stat -c %a "+user+".env", "600")
		c := s.client(t, user)
		for owner, folder := range folders {
			check := func(action string, allowed bool, err error) {
				t.Helper()
				if allowed && err != nil || !allowed && !strings.Contains(fmt.Sprint(err), "AccessDenied") {
					t.Errorf("%s by %s in %s: want allowed = %t, got the error %v", action, user, folder, allowed, err)
				}
			}
			bucket, prefix, _ := strings.Cut(folder, "/")
			key, reads, writes := prefix+"probe", user == owner, user == owner && user != "nfs"
			_, err := root.PutObject(ctx, &s3.PutObjectInput{Bucket: &bucket, Key: &key})
			if err != nil {
				t.Fatal(err)
			}
			_, err = get(ctx, c, bucket, key)
			check("GetObject", reads, err)
			_, err = c.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: &bucket, Prefix: &prefix})
			check("ListObjects", reads, err)
			_, err = c.PutObject(ctx, &s3.PutObjectInput{Bucket: &bucket, Key: &key})
			check("PutObject", writes, err)
			_, err = c.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &bucket, Key: &key})
			check("DeleteObject", writes, err)
			_, err = c.DeleteBucketPolicy(ctx, &s3.DeleteBucketPolicyInput{Bucket: &bucket})
			check("DeleteBucketPolicy", false, err)
			if bucket == "files" {
				_, err = c.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &bucket, Key: &key, VersionId: aws.String("null")})
				check("DeleteObjectVersion", false, err)
			}
		}
	}
}

func testSFTPRecipe(t *testing.T, s recipeShell) {
	addr, body := freePorts(t, 1)[0], noiseBytes(1, 1<<20)
	put(t, s.server.client(), "files", "incoming/old", body)
	s.run(t, "for key in partners stranger; do ssh-keygen -q -t ed25519 -N '' -f $key; done")
	s.serve(t, replaced(t, told(t, "recipe sftp"), ":2022", addr))
	waitPort(t, addr)
	sftp := "sftp -b - -F none -o IdentitiesOnly=yes -o StrictHostKeyChecking=accept-new -o UserKnownHostsFile=known_hosts -i %s sftp://ann@" + addr + " <<<'%s'"
	s.wantOutput(t, fmt.Sprintf(sftp, "stranger", "ls"), "Permission denied")
	// The client sees a success even for the file that cairn rejects.
	s.run(t, fmt.Sprintf(sftp, "partners", "get old copy\nrename old renamed\nput copy rejected\nput copy new\nmkdir empty"))
	s.waitStored(t, "incoming/new", body)
	s.wantKeys(t, "incoming/", "incoming/new", "incoming/renamed")
	s.run(t, "cmp copy $(find sftp-cache/vfs -name rejected); ls sftp-cache/serve-sftp/id_*")

	uploaded := time.Now().Format(time.RFC3339Nano)
	wait.Until(t, time.Minute, "the end of the upload in rclone's cache", func() bool {
		return strings.Contains(s.run(t, "cat $(find sftp-cache/vfsMeta -name new)"), `"Dirty": false`)
	})
	s.run(t, fmt.Sprintf(sftp, "partners", "rename new final\nrm renamed"))
	s.wantKeys(t, "incoming/", "incoming/final")
	s.run(t, "cairn bucket restore files --prefix incoming/ --at "+uploaded)
	s.wantKeys(t, "incoming/", "incoming/new", "incoming/renamed")
}

func testWebDAVRecipe(t *testing.T, s recipeShell) {
	addr, body, root := freePorts(t, 1)[0], noiseBytes(2, 1<<20), s.server.client()
	cert, key, _ := selfSigned(t, t.TempDir())
	s.writeFile(t, "report", body)
	s.run(t, `htpasswd() { command htpasswd -i "$@" <<<secret; }; `+told(t, "recipe webdav password"))
	s.serve(t, replaced(t, told(t, "recipe webdav"), ":8443", addr, "dav.crt", cert, "dav.key", key))
	waitPort(t, addr)
	curl := "curl -fsS --cacert " + cert + " https://" + addr
	s.wantOutput(t, curl, "error: 401")
	s.wantOutput(t, curl+" -u ann:wrong", "error: 401")
	s.run(t, curl+"/undeletable -u ann:secret -T report")
	wantObject(t, root, "files", "team/undeletable", body)
	s.run(t, curl+"/undeletable -u ann:secret | cmp - report")
	s.wantOutput(t, curl+"/ -u ann:secret -X PROPFIND -H 'Depth: 1'", "undeletable")

	s.run(t, curl+"/draft -u ann:secret -T report")
	s.run(t, curl+"/draft -u ann:secret -X MOVE -H 'Destination: /final'")
	s.run(t, curl+"/final -u ann:secret -X DELETE")

	put(t, root, "files", "team/late", body)
	s.wantOutput(t, curl+"/late -u ann:secret", "error: 404") // the directory is cached
	s.wantOutput(t, curl+"/rejected -u ann:secret -T "+cert, "returned error")
	s.wantOutput(t, curl+"/undeletable -u ann:secret -X MOVE -H 'Destination: /renamed'", "returned error")
	s.wantKeys(t, "team/", "team/late", "team/renamed", "team/undeletable") // half of a rename
}

func testMountRecipe(t *testing.T, s recipeShell) {
	s.run(t, "fusermount3 --version")
	device, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		tier.Unavailable(t, "the kernel does not offer FUSE here: %v", err)
	}
	device.Close()
	put(t, s.server.client(), "files", "projects/log", []byte("first\n"))
	mount := filepath.Join(s.dir, "projects")
	t.Cleanup(func() { _ = exec.Command("fusermount3", "-uz", mount).Run() })
	s.serve(t, told(t, "recipe mount"))
	wait.Until(t, time.Minute, "the object in the mounted directory", func() bool {
		_, err := os.Stat(filepath.Join(mount, "log"))
		return err == nil
	})
	s.run(t, "echo lost | dd of=projects/rejected conv=fsync; echo second >> projects/log; mkdir projects/empty")
	s.wantOutput(t, "ln projects/log projects/hard", "failed to create")
	s.wantOutput(t, "ln -s log projects/symbolic", "failed to create")
	s.waitStored(t, "projects/log", []byte("first\nsecond\n"))
	s.wantKeys(t, "projects/", "projects/log")
}

func testCacheRecipe(t *testing.T, s recipeShell) {
	addr, dir, publisher := freePorts(t, 1)[0], t.TempDir(), s.client(t, "publisher")
	site := replaced(t, documented(t, "guides/websites.md", "nginx", "proxy_cache"), "listen 80", "listen "+addr, "127.0.0.1:9000",
		s.server.host, "/var/cache", dir)
	s.serve(t, strings.Join(nginxCommand(t, dir, site), " "))
	waitPort(t, addr)
	curl := "curl -fsS -w ' %header{x-cache}' http://" + addr
	for _, key := range []string{"app", "uncached", "a//b", "ü +%?.txt"} {
		put(t, publisher, "downloads", key, []byte("first"))
	}
	s.wantOutput(t, curl+"/app -r 1-2", "ir MISS")
	s.wantOutput(t, curl+"/app?v=2", "first HIT")
	s.wantOutput(t, curl+"/%C3%BC%20%2B%25%3F.txt", "first MISS")
	s.wantOutput(t, curl+"/a//b", "error: 40")
	s.wantOutput(t, curl+"/", "error: 403")
	s.wantOutput(t, curl+"/app -X PUT -d second", "error: 403")

	for _, text := range []string{"first", "second"} {
		if _, err := publisher.PutObject(t.Context(), &s3.PutObjectInput{Bucket: aws.String("downloads"), Key: aws.String("latest"),
			CacheControl: aws.String("max-age=1"), Body: strings.NewReader(text)}); err != nil {
			t.Fatal(err)
		}
		wait.Until(t, time.Minute, "the new content after max-age", func() bool { return strings.HasPrefix(s.run(t, curl+"/latest"), text) })
	}

	put(t, publisher, "downloads", "app", []byte("second"))
	s.run(t, "cairn bucket private downloads")
	s.wantOutput(t, curl+"/app", "first HIT")

	// cairn would accept this signature, and nginx would then serve the private object to everyone.
	signed, err := s3.NewPresignClient(publisher).PresignGetObject(t.Context(), &s3.GetObjectInput{Bucket: aws.String("downloads"), Key: aws.String("uncached")})
	if err != nil {
		t.Fatal(err)
	}
	_, query, _ := strings.Cut(signed.URL, "?")
	s.wantOutput(t, "curl -fsS '"+signed.URL+"'", "first")
	s.wantOutput(t, curl+"'/uncached?"+query+"'", "error: 403")
}

// startPebble starts an ACME server that resolves every name to 127.0.0.1, and saves its authority as root.pem. It
// returns shell functions that direct certbot to this server and to the directory of the test.
func startPebble(t *testing.T, s recipeShell) string {
	t.Helper()
	s.run(t, "type pebble pebble-challtestsrv certbot")
	addrs := freePorts(t, 5)
	acme, management, dns, dnsManagement := addrs[0], addrs[1], addrs[2], addrs[3]
	_, challengePort, _ := net.SplitHostPort(addrs[4])
	cert, key, _ := selfSigned(t, t.TempDir())
	s.writeFile(t, "pebble.json", fmt.Appendf(nil, `{"pebble": {"listenAddress": %q, "managementListenAddress": %q, "certificate": %q, "privateKey": %q, "httpPort": %s}}`,
		acme, management, cert, key, challengePort))
	s.serve(t, "pebble-challtestsrv -http01= -https01= -tlsalpn01= -defaultIPv6= -dns01 "+dns+" -management "+dnsManagement)
	// By default, Pebble delays and rejects requests at random.
	s.serve(t, "PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 PEBBLE_AUTHZREUSE=100 pebble -config pebble.json -dnsserver "+dns)
	for _, addr := range []string{acme, management, dns} {
		waitPort(t, addr)
	}
	s.run(t, "curl -fsS -o root.pem --cacert "+cert+" https://"+management+"/roots/0")
	return fmt.Sprintf(`sudo() { "$@"; }
certbot() {
  REQUESTS_CA_BUNDLE=%s command certbot "$@" --server https://%s/dir --http-01-address 127.0.0.1 --http-01-port %s \
    --no-eff-email --config-dir certbot --work-dir certbot --logs-dir certbot
}
`, cert, acme, challengePort)
}

func testCertificateRecipe(t *testing.T, s recipeShell) {
	functions, p := startPebble(t, s), s.server
	s.run(t, functions+replaced(t, told(t, "recipe certificate"), "/usr/local/sbin", s.dir, "/etc/cairn", s.dir, "--group=cairn", "--group="+strconv.Itoa(os.Getgid())))
	s.wantOutput(t, "stat -c %a s3.key", "640")
	s.writeFile(t, "cairn.yaml", []byte(replaced(t, documented(t, "guides/tls-and-proxies.md", "yaml", "tls-cert"), ":443", p.host,
		"/etc/cairn", s.dir)))
	p.args = []string{"--config", filepath.Join(s.dir, "cairn.yaml")}
	p.start()

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(s.run(t, "cat root.pem")))
	serial := func() string {
		conn, err := tls.Dial("tcp", p.host, &tls.Config{RootCAs: roots, ServerName: "s3.example.com"})
		if err != nil {
			t.Fatalf("want a trusted certificate at all times, got %v", err)
		}
		defer conn.Close()
		return conn.ConnectionState().PeerCertificates[0].SerialNumber.String()
	}
	first := serial()
	s.run(t, functions+"certbot renew --force-renewal --no-random-sleep-on-renew")
	wait.Until(t, time.Minute, "the renewed certificate without a restart", func() bool { return serial() != first })
}
