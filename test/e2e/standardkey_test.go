//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server/admin"
	"cairn/test/testkit"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// tenant is a program's view of the store: the address of a proxy with TLS, and the key of 'cairn user create'.
type tenant struct {
	endpoint
	bucket, prefix string
	cert           string // of the proxy
	root           *s3.Client
}

// eachTenant runs a test with a key for a whole bucket, and with one for a prefix. The bucket's policy demands TLS, and
// this encryption unless it is "".
func eachTenant(t *testing.T, encryption string, test func(*testing.T, tenant)) {
	cert, key, _ := selfSigned(t, t.TempDir())
	p := start(t, "--trusted-proxies", "127.0.0.1")
	proxy := startProxy(t, "nginx", p.host, cert, key)
	for bucket, prefix := range map[string]string{"whole": "", "shared": "app/"} {
		t.Run(bucket, func(t *testing.T) {
			root := p.client()
			_, err := root.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &bucket})
			testkit.Must(t, err)
			args := []string{"user", "create", bucket, "--bucket", bucket, "--read-write", "--json"}
			if prefix != "" {
				args = append(args, "--prefix", prefix)
			}
			code, stdout, stderr := p.admins(args...)
			var created admin.UserKey
			if err := json.Unmarshal([]byte(stdout), &created); err != nil || code != 0 {
				t.Fatalf("cairn user create: %d %s %s", code, stdout, stderr)
			}
			_, err = root.PutBucketPolicy(t.Context(), &s3.PutBucketPolicyInput{Bucket: &bucket, Policy: new(strictPolicy(bucket, encryption))})
			testkit.Must(t, err)
			if _, err := root.HeadBucket(t.Context(), &s3.HeadBucketInput{Bucket: &bucket}); err == nil {
				t.Fatal("the policy admits a request without TLS")
			}
			secure := s3.New(root.Options(), func(o *s3.Options) { o.HTTPClient = asProxy{} })
			test(t, tenant{endpoint{proxy, created.AccessKey, created.SecretKey}, bucket, prefix, cert, secure})
		})
	}
}

// asProxy sends requests as the trusted proxy does for a client with TLS.
type asProxy struct{}

func (asProxy) Do(r *http.Request) (*http.Response, error) {
	r.Header.Set("X-Forwarded-Proto", "https")
	return http.DefaultClient.Do(r)
}

func strictPolicy(bucket, encryption string) string {
	const header = "s3:x-amz-server-side-encryption"
	deny := func(action, condition string) string {
		return fmt.Sprintf(`{"Effect":"Deny","Principal":"*","Action":%q,"Resource":["arn:aws:s3:::%s","arn:aws:s3:::%[2]s/*"],"Condition":%s}`,
			action, bucket, condition)
	}
	statements := []string{deny("s3:*", `{"Bool":{"aws:SecureTransport":"false"}}`)}
	if encryption != "" {
		statements = append(statements, deny("s3:PutObject", `{"Null":{"`+header+`":"true"}}`),
			deny("s3:PutObject", `{"StringNotEquals":{"`+header+`":"`+encryption+`"}}`))
	}
	return `{"Version":"2012-10-17","Statement":[` + strings.Join(statements, ",") + `]}`
}

// hasMultipartObject reports whether the program has uploaded something in parts.
func (n tenant) hasMultipartObject(t *testing.T) bool {
	t.Helper()
	for pages := s3.NewListObjectsV2Paginator(n.root, &s3.ListObjectsV2Input{Bucket: &n.bucket}); pages.HasMorePages(); {
		page, err := pages.NextPage(t.Context())
		testkit.Must(t, err)
		for _, o := range page.Contents {
			if strings.Contains(*o.ETag, "-") {
				return true
			}
		}
	}
	return false
}

func TestStandardKeyRunsRclone(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	rclone := tool(t, "rclone", []string{"version"}, "rclone")
	eachTenant(t, "AES256", func(t *testing.T, n tenant) {
		dir, remote := t.TempDir(), "cairn:"+path.Join(n.bucket, n.prefix)
		writeTree(t, filepath.Join(dir, "tree"))
		env := append(rcloneEnv(t, n.endpoint, dir), "RCLONE_CONFIG_CAIRN_ENDPOINT=https://"+n.host, "RCLONE_CA_CERT="+n.cert,
			"RCLONE_S3_SERVER_SIDE_ENCRYPTION=AES256", "RCLONE_S3_UPLOAD_CUTOFF=5M", "RCLONE_S3_COPY_CUTOFF=5M", "RCLONE_RETRIES=1")
		command(t, env, dir, rclone, "sync", "tree", remote)
		command(t, env, dir, rclone, "check", "--download", "tree", remote)
		command(t, env, dir, rclone, "copyto", "tree/README.md", remote+"/one/file") // checks the bucket with CreateBucket
		command(t, env, dir, rclone, "moveto", remote+"/big/12mib.bin", remote+"/one/moved")
		if !n.hasMultipartObject(t) {
			t.Error("rclone has uploaded nothing in parts")
		}
		_, err := n.root.CreateMultipartUpload(t.Context(),
			&s3.CreateMultipartUploadInput{Bucket: &n.bucket, Key: new(n.prefix + "one/abandoned"), ServerSideEncryption: "AES256"})
		testkit.Must(t, err)
		command(t, env, dir, rclone, "backend", "cleanup", "-o", "max-age=0s", remote)
		left, err := n.root.ListMultipartUploads(t.Context(), &s3.ListMultipartUploadsInput{Bucket: &n.bucket})
		if err != nil || len(left.Uploads) > 0 {
			t.Errorf("after the cleanup: %+v, %v", left, err)
		}
		command(t, env, dir, rclone, "delete", remote)
	})
}

// restic cannot ask for encryption.
func TestStandardKeyRunsRestic(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	restic := tool(t, "restic", []string{"version"}, "restic")
	eachTenant(t, "", func(t *testing.T, n tenant) {
		dir := t.TempDir()
		writeTree(t, filepath.Join(dir, "tree"))
		env := append(n.env(), "RESTIC_PASSWORD=test", "RESTIC_REPOSITORY=s3:https://"+path.Join(n.host, n.bucket, n.prefix),
			"SSL_CERT_FILE="+n.cert, "RESTIC_CACHE_DIR="+filepath.Join(dir, "cache"))
		command(t, env, dir, restic, "init")
		command(t, env, dir, restic, "backup", "tree")
		command(t, env, dir, restic, "restore", "latest", "--target", "back")
		sameTree(t, filepath.Join(dir, "tree"), filepath.Join(dir, "back", "tree"))
		command(t, env, dir, restic, "forget", "latest", "--prune")
	})
}

const registryConfig = `version: 0.1
log: {level: error, accesslog: {disabled: true}}
http: {addr: %q, secret: test}
storage:
  delete: {enabled: true}
  redirect: {disable: true}
  s3:
    regionendpoint: https://%s
    region: %s
    bucket: %s
    rootdirectory: /%s
    accesskey: %q
    secretkey: %q
    encrypt: true
    chunksize: 5242880
    multipartcopychunksize: 5242880
    multipartcopythresholdsize: 5242880
`

// registryClient speaks the protocol of 'docker push' and 'docker pull'.
type registryClient struct {
	*testing.T
	repository string // its URL
}

const manifestType = "application/vnd.oci.image.manifest.v1+json"

func (c registryClient) call(want int, method, url string, body []byte) (location, text string) {
	c.Helper()
	r, err := http.NewRequestWithContext(c.Context(), method, url, bytes.NewReader(body))
	testkit.Must(c, err)
	r.Header.Set("Accept", manifestType)
	if strings.Contains(url, "/manifests/") {
		r.Header.Set("Content-Type", manifestType)
	}
	resp, err := http.DefaultClient.Do(r)
	testkit.Must(c, err)
	defer resp.Body.Close()
	var got bytes.Buffer
	if _, err := got.ReadFrom(resp.Body); err != nil || resp.StatusCode != want {
		c.Fatalf("%s %s: %s %.500s %v, want %d", method, url, resp.Status, got.Bytes(), err, want)
	}
	return resp.Header.Get("Location"), got.String()
}

// pushBlob uploads a blob, and returns its descriptor.
func (c registryClient) pushBlob(mediaType string, data []byte) string {
	c.Helper()
	digest := "sha256:" + sumBytes(data)
	location, _ := c.call(http.StatusAccepted, "POST", c.repository+"/blobs/uploads/", nil)
	location, _ = c.call(http.StatusAccepted, "PATCH", location, data)
	c.call(http.StatusCreated, "PUT", location+"&digest="+digest, nil)
	return fmt.Sprintf(`{"mediaType":%q,"digest":%q,"size":%d}`, mediaType, digest, len(data))
}

func TestStandardKeyRunsDockerRegistry(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	registry := tool(t, "docker-registry", []string{"--version"}, "docker-registry")
	eachTenant(t, "AES256", func(t *testing.T, n tenant) {
		dir, addr := t.TempDir(), freePorts(t, 1)[0]
		config := fmt.Sprintf(registryConfig, addr, n.host, region, n.bucket, n.prefix, n.access, n.secret)
		testkit.Must(t, os.WriteFile(filepath.Join(dir, "config.yml"), []byte(config), 0o600))
		env := append(n.env(), "SSL_CERT_FILE="+n.cert)
		var log bytes.Buffer
		cmd := exec.CommandContext(t.Context(), registry, "serve", "config.yml")
		cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, env, &log, &log
		testkit.Must(t, cmd.Start())
		t.Cleanup(func() {
			_ = cmd.Wait() // it was killed
			if t.Failed() {
				t.Logf("%.5000s", log.Bytes())
			}
		})
		waitPort(t, addr)

		c, layer := registryClient{t, "http://" + addr + "/v2/app"}, noiseBytes(1, 12<<20)
		manifest := fmt.Sprintf(`{"schemaVersion":2,"mediaType":%q,"config":%s,"layers":[%s]}`, manifestType,
			c.pushBlob("application/vnd.oci.image.config.v1+json", []byte("{}")), c.pushBlob("application/vnd.oci.image.layer.v1.tar", layer))
		c.call(http.StatusCreated, "PUT", c.repository+"/manifests/latest", []byte(manifest))
		_, pulledManifest := c.call(http.StatusOK, "GET", c.repository+"/manifests/latest", nil)
		_, pulledLayer := c.call(http.StatusOK, "GET", c.repository+"/blobs/sha256:"+sumBytes(layer), nil)
		if pulledManifest != manifest || pulledLayer != string(layer) || !n.hasMultipartObject(t) {
			t.Error("want the image as it was pushed, with its layer stored in parts")
		}
		c.call(http.StatusAccepted, "DELETE", c.repository+"/manifests/sha256:"+sdktest.Hash(manifest), nil)
		command(t, env, dir, registry, "garbage-collect", "config.yml")
		if n.hasMultipartObject(t) {
			t.Error("the garbage collection has left the layer")
		}
	})
}

// Debian's pgBackRest cannot verify a certificate for an IP address.
const pgBackRestConfig = `[global]
repo1-type=s3
repo1-s3-endpoint=%s
repo1-storage-port=%s
repo1-storage-verify-tls=n
repo1-s3-uri-style=path
repo1-s3-region=%s
repo1-s3-bucket=%s
repo1-path=/%s
repo1-s3-key=%s
repo1-s3-key-secret=%s
repo1-s3-kms-key-id=alias/aws/s3
repo1-bundle=y
repo1-retention-full=1
compress-type=none
start-fast=y
log-level-file=off
lock-path=%[8]s/lock
spool-path=%[8]s/spool
[db]
pg1-path=%[8]s/db
pg1-socket-path=%[8]s
`

const postgresConfig = `listen_addresses = ''
unix_socket_directories = '%s'
fsync = off
archive_mode = on
archive_command = '%s --stanza=db archive-push %%p'
`

// databaseHost runs the programs of PostgreSQL in a directory. They refuse to run as root.
type databaseHost struct {
	*testing.T
	dir   string
	owner *syscall.Credential // nil: the user of the test
}

func newDatabaseHost(t *testing.T) databaseHost {
	t.Helper()
	dir, err := os.MkdirTemp("", "postgres") //nolint:usetesting // other users cannot enter the parent of t.TempDir
	testkit.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if os.Geteuid() != 0 {
		return databaseHost{t, dir, nil}
	}
	nobody, err := user.Lookup("nobody")
	testkit.Must(t, err)
	uid, err := strconv.Atoi(nobody.Uid)
	testkit.Must(t, err)
	testkit.Must(t, os.Chown(dir, uid, uid))
	return databaseHost{t, dir, &syscall.Credential{Uid: uint32(uid), Gid: uint32(uid)}}
}

func (h databaseHost) try(name string, args ...string) (string, error) {
	cmd := exec.Command(name, args...) // it also runs after the context of the test has ended
	cmd.Dir, cmd.SysProcAttr = h.dir, &syscall.SysProcAttr{Credential: h.owner}
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "PGHOST=" + h.dir, "PGDATA=" + h.dir + "/db", "PGDATABASE=postgres",
		"PGBACKREST_CONFIG=" + h.dir + "/pgbackrest.conf"}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (h databaseHost) run(name string, args ...string) string {
	h.Helper()
	out, err := h.try(name, args...)
	if err != nil {
		log, _ := os.ReadFile(filepath.Join(h.dir, "log"))
		h.Fatalf("%s %s: %v\n%s\n%s", name, strings.Join(args, " "), err, out, log)
	}
	return out
}

// database is a PostgreSQL that pgBackRest backs up.
type database struct {
	databaseHost
	backrest string
	bin      string // the directory of PostgreSQL's programs, with a slash
}

// backUpDatabase starts a database, and backs it up with a tenant's key. Its last row is only in the archived log.
func backUpDatabase(t *testing.T, n tenant) database {
	t.Helper()
	installed, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	testkit.Must(t, err)
	d := database{
		databaseHost: newDatabaseHost(t),
		backrest:     tool(t, "pgbackrest", []string{"version"}, "pgbackrest"),
		bin:          filepath.Dir(tool(t, "postgresql", []string{"--version"}, installed...)) + "/",
	}
	d.configure(n)
	d.run(d.bin+"initdb", "--no-sync", "--wal-segsize=1")
	testkit.Must(t, os.WriteFile(filepath.Join(d.dir, "db", "postgresql.conf"), fmt.Appendf(nil, postgresConfig, d.dir, d.backrest), 0o600))
	t.Cleanup(func() { _, _ = d.try(d.bin+"pg_ctl", "stop", "--mode=immediate") })
	d.run(d.bin+"pg_ctl", "start", "--log=log")

	d.run(d.backrest, "--stanza=db", "stanza-create")
	d.run(d.bin+"psql", "-c", "create table numbers as select generate_series(1, 1000)")
	d.run(d.backrest, "--stanza=db", "--type=full", "backup")
	d.run(d.bin+"psql", "-c", "insert into numbers values (1001)")
	d.run(d.backrest, "--stanza=db", "check") // archives the log with that row
	return d
}

func (d database) configure(n tenant) {
	d.Helper()
	host, port, err := net.SplitHostPort(n.host)
	testkit.Must(d, err)
	config := fmt.Sprintf(pgBackRestConfig, host, port, region, n.bucket, strings.TrimSuffix(n.prefix, "/"), n.access, n.secret, d.dir)
	testkit.Must(d, os.WriteFile(filepath.Join(d.dir, "pgbackrest.conf"), []byte(config), 0o644))
}

func (d database) destroy() {
	d.Helper()
	d.run(d.bin+"pg_ctl", "stop", "--mode=immediate")
	testkit.Must(d, os.RemoveAll(filepath.Join(d.dir, "db")))
}

// restore ends the test unless all rows come back.
func (d database) restore() {
	d.Helper()
	d.run(d.backrest, "--stanza=db", "restore")
	d.run(d.bin+"pg_ctl", "start", "--log=log", "--options=-c hot_standby=off")
	wait.Until(d, 2*time.Minute, "all rows after the recovery", func() bool {
		rows, _ := d.try(d.bin+"psql", "-Atc", "select count(*) from numbers")
		return rows == "1001\n"
	})
}

func TestStandardKeyRunsPgBackRest(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	eachTenant(t, "aws:kms", func(t *testing.T, n tenant) {
		d := backUpDatabase(t, n)
		if !n.hasMultipartObject(t) {
			t.Error("pgBackRest has uploaded nothing in parts")
		}
		d.destroy()
		d.restore()
	})
}
