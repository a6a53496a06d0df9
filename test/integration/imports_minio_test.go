//go:build integration && stores

package integration

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/migration/importer"
	"cairn/server/replication/site"
	"cairn/test/testkit"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/wait"
)

const rootUser, rootPassword = "minio-root", "password-of-minio"

// program is a server process. It listens on the loopback interface only.
type program struct {
	*testing.T
	env  []string
	args []string
	cmd  *exec.Cmd
	log  *os.File
}

func startProgram(t *testing.T, env []string, args ...string) *program {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	testkit.Must(t, err)
	p := &program{T: t, env: append(env, "HOME="+t.TempDir()), args: args, log: log}
	p.start()
	t.Cleanup(func() {
		if p.kill(); t.Failed() {
			text, _ := os.ReadFile(log.Name())
			t.Logf("%s:\n%s", args[0], text[max(0, len(text)-4000):])
		}
	})
	return p
}

func (p *program) start() {
	p.cmd = exec.Command(p.args[0], p.args[1:]...)
	p.cmd.Env, p.cmd.Stdout, p.cmd.Stderr = p.env, p.log, p.log
	testkit.Must(p.T, p.cmd.Start())
}

func (p *program) kill() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
}

// migration is a MinIO and a cairn server.
type migration struct {
	*testing.T
	dir          string
	env          []string // of commands
	minio        []*program
	minioDrives  []string
	cairn        *program
	old, new     client
	oldAt, newAt site.Site
	endpoint     string // the flags with which cairn reaches MinIO
}

// newMigration starts MinIO with this number of nodes, and cairn. With tls, both use TLS.
func newMigration(t *testing.T, nodes int, tls bool) *migration {
	minio, mc := os.Getenv("MINIO"), os.Getenv("MC")
	if minio == "" || mc == "" {
		t.Fatal("set MINIO to the path of a minio binary, and MC to that of mc")
	}
	m := &migration{T: t, dir: t.TempDir()}
	build := exec.Command("go", "build", "-o", filepath.Join(m.dir, "cairn"), "cairn/cmd/cairn")
	build.Env = append(build.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("cannot build cairn: %v\n%s", err, out)
	}
	testkit.Must(t, os.Symlink(mc, filepath.Join(m.dir, "mc")))
	var addrs, drives []string
	for i := range nodes {
		m.minioDrives = append(m.minioDrives, t.TempDir())
		addrs = append(addrs, ports.Reserve(t))
		if drives = append(drives, m.minioDrives[i]); nodes > 1 {
			// In a container, MinIO forms no cluster on 127.0.0.1. .ci/steps provides another address in a network namespace.
			addrs[len(addrs)-1] = strings.Replace(addrs[len(addrs)-1], "127.0.0.1", cmp.Or(os.Getenv("MINIO_HOST"), "127.0.0.1"), 1)
			drives[len(drives)-1] = "http://" + addrs[len(addrs)-1] + drives[len(drives)-1]
		}
	}
	certs, scheme, ca := t.TempDir(), "http://", ""
	if tls {
		scheme, ca = "https://", writeCertificate(t, certs)
	}
	for _, addr := range addrs {
		m.minio = append(m.minio, startProgram(t, []string{
			"MINIO_ROOT_USER=" + rootUser, "MINIO_ROOT_PASSWORD=" + rootPassword, "MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off", "MINIO_CI_CD=on",
			"MINIO_KMS_SECRET_KEY=test:" + base64.StdEncoding.EncodeToString(testkit.Content(1, 32)),
		}, append([]string{minio, "server", "--quiet", "--certs-dir", certs, "--address", addr}, drives...)...))
	}
	m.oldAt = site.Site{Endpoint: scheme + addrs[0], AccessKey: rootUser, SecretKey: rootPassword, CA: ca}
	m.endpoint = "--endpoint " + m.oldAt.Endpoint + " --no-tls"
	s3 := ports.Reserve(t)
	server := []string{filepath.Join(m.dir, "cairn"), "server", "--listen", s3, "--console-listen", "off"}
	if cert := filepath.Join(certs, "public.crt"); tls {
		m.endpoint = "--endpoint " + m.oldAt.Endpoint + " --ca " + cert
		server = append(server, "--tls-cert", cert, "--tls-key", filepath.Join(certs, "private.key"))
	}
	m.env = []string{
		"CAIRN_DATA_DIR=" + t.TempDir(), "CAIRN_ADMIN_LISTEN=" + ports.Reserve(t), "PATH=" + m.dir + ":" + os.Getenv("PATH"), "HOME=" + m.dir,
		"MINIO_ROOT_USER=" + rootUser, "MINIO_ROOT_PASSWORD=" + rootPassword, "MC_HOST_old=http://" + rootUser + ":" + rootPassword + "@" + addrs[0],
	}
	m.cairn = startProgram(t, slices.Clone(m.env[:2]), server...)
	m.newAt = m.oldAt // with MinIO's root credentials, which the import brings
	m.newAt.Endpoint = scheme + s3
	m.old, m.new = newClient(t, m.oldAt, nil), newClient(t, m.newAt, nil)
	m.old.do("GET", "", "", nil)
	m.run("timeout 60 sh -c 'until cairn health; do sleep 0.2; done'", 0)
	return m
}

// writeCertificate stores a certificate for 127.0.0.1 in a directory, under the names that MinIO expects. It returns
// the certificate.
func writeCertificate(t *testing.T, dir string) string {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	testkit.Must(t, err)
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "public.crt"), cert, 0o600))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "private.key"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600))
	return string(cert)
}

// run runs a script, which must end with this exit code, and returns its standard output.
func (m *migration) run(script string, code int) []byte {
	m.Helper()
	var out, said bytes.Buffer
	cmd := exec.CommandContext(m.Context(), "bash", "-euo", "pipefail", "-c", strings.ReplaceAll(script, "--endpoint https://minio.example.com:9000", m.endpoint))
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = m.dir, m.env, &out, &said
	if err := cmd.Run(); cmd.ProcessState.ExitCode() != code {
		m.Fatalf("%s: %v, want exit code %d\n%s%s", script, err, code, &out, &said)
	}
	if !strings.Contains(script, "--json") && strings.Contains(script, "cairn import") {
		m.Logf("%s\n%s", script, &out)
	}
	return out.Bytes()
}

// step runs the block of docs/guides/migration.md that contains a text, as it is written but for MinIO's address.
func (m *migration) step(text string, code int) {
	m.Helper()
	for _, block := range documented(m.T) {
		if strings.Contains(block, text) {
			m.run(block, code)
			return
		}
	}
	m.Fatalf("the page has no block with %q", text)
}

func (m *migration) status() (s importer.Status) {
	m.Helper()
	testkit.Must(m.T, json.Unmarshal(m.run("cairn import status --json", 0), &s))
	return s
}

func (m *migration) report(code int) (r importer.Report) {
	m.Helper()
	testkit.Must(m.T, json.Unmarshal(m.run("cairn import report --json", code), &r))
	return r
}

// tagOnAllDrives tags an object in MinIO. A restarted node may leave out a drive, and MinIO then serves the tags of any
// one drive.
func (m *migration) tagOnAllDrives(path, value string) {
	wait.Until(m.T, 2*time.Minute, "all drives of MinIO to have the tag of "+path, func() bool {
		m.old.tag(path, "", value)
		for i, drive := range m.minioDrives {
			if meta, err := os.ReadFile(filepath.Join(drive, path, "xl.meta")); err == nil && !bytes.Contains(meta, []byte("t="+value)) {
				m.Logf("MinIO has acknowledged a tag that its drive %d lacks", i+1)
				return false
			}
		}
		return true
	})
}

func documented(t *testing.T) (blocks []string) {
	text, err := os.ReadFile(testkit.RepoPath("docs/guides/migration.md"))
	testkit.Must(t, err)
	for _, found := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllSubmatch(text, -1) {
		blocks = append(blocks, string(found[1]))
	}
	return blocks
}

// fillMany writes n objects of a size into a new bucket.
func (c client) fillMany(bucket string, n, size int) {
	c.makeBucket(bucket, unversioned)
	var next atomic.Int64
	var running sync.WaitGroup
	for range 16 {
		running.Go(func() {
			data := testkit.Content(9, size)
			for i := int(next.Add(1)) - 1; i < n && !c.Failed(); i = int(next.Add(1)) - 1 {
				copy(data, manyKey(i))
				if _, _, err := c.try("PUT", bucket+"/"+manyKey(i), "", data); err != nil {
					c.Error(err)
				}
			}
		})
	}
	running.Wait()
}

func manyKey(i int) string { return fmt.Sprintf("%04d/%07d", i/1000, i) }

func objectsOr(def int) int {
	n, _ := strconv.Atoi(os.Getenv("CAIRN_OBJECTS"))
	return cmp.Or(n, def)
}

// TestMinIOMigrationSurvivesKills migrates from the MinIO that MINIO names, with the commands of the manual, while
// applications switch and both servers are killed. CAIRN_OBJECTS is the number of small objects in the single node.
func TestMinIOMigrationSurvivesKills(t *testing.T) {
	t.Run("node", func(t *testing.T) { migrate(newMigration(t, 1, false), objectsOr(5000)) })
	t.Run("cluster", func(t *testing.T) { migrate(newMigration(t, 4, false), 1500) })
}

func migrate(m *migration, many int) {
	t := m.T
	m.old.fill()
	m.old.put("plain/secret-kms", testkit.Content(5, 3000), "Content-Type", "a/b", "X-Amz-Server-Side-Encryption", "aws:kms", "X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id", "test")
	m.old.putParts("plain/secret-parts", []string{"Content-Type", "a/b", "X-Amz-Server-Side-Encryption", "AES256"}, testkit.Content(6, 5<<20), testkit.Content(7, 10))
	m.old.makeBucket("changing", versioned)
	deletedID := m.old.put("changing/deleted", []byte("deleted"))
	m.old.put("changing/retagged", []byte("retagged"))
	began := time.Now()
	m.old.fillMany("many", many, 600)
	t.Logf("%d objects written to MinIO in %v", many, time.Since(began).Round(time.Second))
	m.run(`echo '{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:*"],"Resource":["arn:aws:s3:::app-*"]}]}' > app.json
		mc admin policy create old apps app.json; mc admin user add old app secret-of-app; mc admin policy attach old apps --user app`, 0)
	views := map[string][]string{}
	for _, b := range samples() {
		views[b] = m.old.view(b)
	}
	as := func(at site.Site) client {
		at.AccessKey, at.SecretKey = "app", "secret-of-app"
		return newClient(t, at, nil)
	}
	m.old.makeBucket("app-plain", unversioned)
	m.old.makeBucket("app-history", versioned)
	ws, app := startWriters(as(m.oldAt), seed.Of(t), 4, 100*time.Millisecond, "app-"), as(m.newAt)

	m.step("cairn import plan", 0)
	m.step("cairn import start", 0)
	if _, _, err := app.try("GET", "plain/a", "", nil); statusOf(err) != http.StatusForbidden {
		t.Error("the application has more permissions in cairn:", err)
	}
	m.new.want("many/"+manyKey(many-1), "", manyKey(many-1)+string(testkit.Content(9, 600)[len(manyKey(0)):]))
	for i, w := range ws.all {
		w.at.Store(&app)
		if time.Sleep(time.Second); i == 1 {
			m.cairn.kill()
			m.cairn.start()
		}
	}
	for _, b := range samples() {
		same(t, "during the import", m.new.view(b), views[b])
	}
	m.step("cairn import switched", 0)
	m.minio[0].kill()
	time.Sleep(3 * time.Second)
	m.minio[0].start()
	m.step("cairn import status --wait", 0)
	t.Logf("copied after %v", time.Since(m.status().Started).Round(time.Second))

	// After a node has restarted, a MinIO cluster may acknowledge a delete and keep the version.
	wait.Until(t, 2*time.Minute, "MinIO to delete changing/deleted", func() bool {
		m.old.delete("changing/deleted", deletedID)
		return m.old.text("changing/deleted", deletedID) == absent && len(m.old.list("changing", true, "&prefix=deleted", 1000)) == 0
	})
	m.tagOnAllDrives("changing/retagged", "late")
	m.old.put("changing/late", []byte("late"))
	began = time.Now()
	m.step("cairn import finish", 3)
	t.Logf("compared in %v", time.Since(began).Round(time.Second))
	problems := m.report(3).Problems
	problems.First = slices.DeleteFunc(problems.First, func(p importer.Problem) bool { return p.Bucket == "app-plain" && p.Kind == importer.ProblemDeleted })
	wantProblems(t, problems, "deleted changing/deleted", "late changing/retagged", "late changing/late")
	m.run("cairn import finish --yes --remove-deleted --merge-late", 0)
	ws.stop()
	if v := m.report(0).Total; v.ByHash.Versions < int64(many) || v.ByLength.Versions != 1 {
		t.Errorf("report %+v", v)
	}
	views["changing"] = m.old.view("changing")
	listing := lines(m.old.list("many", false, "", 1000))
	for _, b := range samples() {
		same(t, "the old store", m.old.view(b), views[b])
	}
	for _, p := range m.minio {
		p.kill()
	}
	for b, view := range views {
		same(t, "in the end", m.new.view(b), view)
	}
	same(t, "small objects", lines(m.new.list("many", false, "", 1000)), listing)
	for _, w := range ws.all {
		w.checkAll(app)
	}
	m.run("cairn verify", 0)
}

// TestMinIOImportCanBeCanceled cancels an import as the manual says, and reads an object with SSE-C on the way.
func TestMinIOImportCanBeCanceled(t *testing.T) {
	m := newMigration(t, 1, true)
	key := testkit.Content(1, 32)
	sum := md5.Sum(key)
	const prefix = "X-Amz-Server-Side-Encryption-Customer-"
	customer := []string{prefix + "Algorithm", "AES256", prefix + "Key", base64.StdEncoding.EncodeToString(key), prefix + "Key-Md5", base64.StdEncoding.EncodeToString(sum[:])}
	m.old.makeBucket("plain", unversioned)
	m.old.makeBucket("history", versioned)
	m.old.put("plain/own-key", testkit.Content(2, 5000), customer...)
	m.step("cairn import plan", 3)
	m.step("cairn import start", 0)
	m.step("cairn import status --wait", 3)
	if _, _, err := m.new.try("GET", "plain/own-key", "", nil); statusOf(err) != http.StatusBadRequest {
		t.Error("without its key:", err)
	}
	for range 2 { // from the old store, and from the copy
		if _, data := m.new.do("GET", "plain/own-key", "", nil, customer...); !bytes.Equal(data, testkit.Content(2, 5000)) {
			t.Error("other data")
		}
		m.run(`until cairn import status --json | tr -d ' \n' | grep -q '"left":{"versions":0'; do sleep 0.2; done`, 0)
	}
	if _, _, err := m.new.try("GET", "plain/own-key", "", nil); statusOf(err) != http.StatusBadRequest {
		t.Error("the copy, without its key:", err)
	}
	ws := startWriters(m.new, seed.Of(t), 4, 20*time.Millisecond, "")
	time.Sleep(3 * time.Second)
	ws.stop()
	m.step("cairn import cancel", 0)
	for _, w := range ws.all {
		for key := range w.current {
			testkit.Must(t, w.checkKey(&m.old, key))
		}
		if w.versions {
			testkit.Must(t, w.checkListing(&m.old))
		}
	}
	m.run(`echo "$MINIO_ROOT_PASSWORD" > minio.secret`, 0)
	m.step("cairn import start", 0)
	m.step("cairn import finish", 0)
	for _, w := range ws.all {
		if w.versions { // in the other bucket, the old store still has what was deleted
			w.checkAll(m.new)
		}
	}
}

// TestMinIORehearsalLeavesOriginalsUnchanged changes objects of all kinds in cairn, and cancels the import. It compares
// MinIO's files, which contain its data, metadata and tags.
func TestMinIORehearsalLeavesOriginalsUnchanged(t *testing.T) {
	m := newMigration(t, 1, false)
	m.old.fill()
	files, views := m.minioFiles(), m.old.views()
	m.step("cairn import plan", 0)
	m.step("cairn import start", 0)
	m.step("cairn import status --wait", 0)
	m.new.changeSamples()
	time.Sleep(5 * time.Second) // a write-back would take less than a second
	m.run("cairn replication status --wait", 1)
	m.run("cairn import cancel --yes", 0)
	same(t, "the files of MinIO", m.minioFiles(), files)
	same(t, "the objects of MinIO", m.old.views(), views)
}

// minioFiles returns the name and the hash of each file in the buckets that fill creates.
func (m *migration) minioFiles() (all []string) {
	drive := os.DirFS(m.minioDrives[0])
	for _, bucket := range samples() {
		testkit.Must(m.T, fs.WalkDir(drive, bucket, func(name string, file fs.DirEntry, err error) error {
			if err != nil || file.IsDir() {
				return err
			}
			data, err := fs.ReadFile(drive, name)
			all = append(all, fmt.Sprintf("%s %x", name, sha256.Sum256(data)))
			return err
		}))
	}
	return all
}

// TestMinIOSpeed prints the rate of the copy. For large objects, it is next to the rate at which clients can write them
// to the same store.
func TestMinIOSpeed(t *testing.T) {
	for _, c := range []struct{ n, size int }{{objectsOr(50_000), 600}, {96, 16 << 20}} {
		t.Run(fmt.Sprint(c.size), func(t *testing.T) {
			m := newMigration(t, 1, false)
			m.old.fillMany("many", c.n, c.size)
			m.run(`echo "$MINIO_ROOT_PASSWORD" > minio.secret; sync`, 0)
			m.step("cairn import start", 0)
			began := time.Now()
			for s := m.status(); !indexed(&s) || s.Left.Versions > 0; s = m.status() {
				time.Sleep(max(200*time.Millisecond, time.Since(began)/50))
			}
			took := time.Since(began).Seconds()
			t.Logf("import: %.0f objects/s, %.0f MB/s", float64(c.n)/took, float64(c.n*c.size)/took/1e6)
			if c.size < 1<<20 {
				return
			}
			m.run("cairn import finish --yes; sync", 0)
			began = time.Now()
			m.new.fillMany("direct", c.n, c.size)
			t.Logf("PUT requests to cairn: %.0f MB/s", float64(c.n*c.size)/time.Since(began).Seconds()/1e6)
		})
	}
}
