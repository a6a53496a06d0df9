//go:build integration && stores

package integration

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/migration/importer"
	"cairn/server/replication/site"
	"cairn/test/testkit"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/wait"
)

// gateway is a reverse proxy that responds with 404 while its store is down, and that can delay requests.
type gateway struct {
	url     string
	delays  atomic.Pointer[func(*http.Request) bool]
	delayed atomic.Int32
}

func startGateway(t *testing.T, store string) *gateway {
	g := &gateway{}
	g.delay(func(*http.Request) bool { return false })
	proxy := &httputil.ReverseProxy{
		Rewrite:      func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", store },
		Transport:    &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 64},
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, _ error) { http.NotFound(w, r) },
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if (*g.delays.Load())(r) {
			g.delayed.Add(1)
			wait.Met(time.Hour, func() bool { return !(*g.delays.Load())(r) || r.Context().Err() != nil })
			g.delayed.Add(-1)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	g.url = server.URL
	return g
}

func (g *gateway) delay(which func(*http.Request) bool) { g.delays.Store(&which) }

// TestIndependentScriptConfirmsImports imports from real stores behind a proxy, and restarts them in the middle of the
// last pass and of the comparison. testdata/witness.py checks the result: either nothing differs, or the report names
// it.
func TestIndependentScriptConfirmsImports(t *testing.T) {
	t.Run("minio", func(t *testing.T) {
		compareWithWitness(t, "minio", func(addr string) *program {
			return startProgram(t, []string{
				"MINIO_ROOT_USER=" + rootUser, "MINIO_ROOT_PASSWORD=" + rootPassword, "MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off", "MINIO_CI_CD=on",
				"MINIO_SCANNER_SPEED=fastest", "MINIO_KMS_SECRET_KEY=test:" + base64.StdEncoding.EncodeToString(testkit.Content(1, 32)),
			}, namedBinary(t, "MINIO"), "server", "--quiet", "--address", addr, t.TempDir())
		}, "unlisted hidden/")
	})
	t.Run("versitygw", func(t *testing.T) {
		compareWithWitness(t, "versitygw", func(addr string) *program {
			return startProgram(t, nil, namedBinary(t, "VERSITYGW"), "--port", addr, "--access", rootUser, "--secret", rootPassword,
				"--quiet", "posix", "--versioning-dir", t.TempDir(), t.TempDir())
		})
	})
}

func namedBinary(t *testing.T, variable string) string {
	path := os.Getenv(variable)
	if path == "" {
		t.Fatalf("set %s to the path of the store's binary", variable)
	}
	return path
}

// compareWithWitness imports from one store. Its report must have exactly these problems.
func compareWithWitness(t *testing.T, product string, startOld func(addr string) *program, problems ...string) {
	m, oldAddr, newAddr := &migration{T: t, dir: t.TempDir()}, ports.Reserve(t), ports.Reserve(t)
	build := exec.Command("go", "build", "-o", filepath.Join(m.dir, "cairn"), "cairn/cmd/cairn")
	build.Env = append(build.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("cannot build cairn: %v\n%s", err, out)
	}
	g, old := startGateway(t, oldAddr), startOld(oldAddr)
	m.endpoint = "--endpoint " + g.url + " --no-tls"
	m.env = []string{
		"CAIRN_DATA_DIR=" + t.TempDir(), "CAIRN_ADMIN_LISTEN=" + ports.Reserve(t), "CAIRN_ROOT_ACCESS_KEY=" + rootUser, "CAIRN_ROOT_SECRET_KEY=" + rootPassword,
		"PATH=" + m.dir + ":" + os.Getenv("PATH"), "HOME=" + m.dir, "MINIO_ROOT_USER=" + rootUser, "MINIO_ROOT_PASSWORD=" + rootPassword,
		"AWS_ACCESS_KEY_ID=" + rootUser, "AWS_SECRET_ACCESS_KEY=" + rootPassword, "AWS_DEFAULT_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true",
	}
	startProgram(t, m.env[:4:4], filepath.Join(m.dir, "cairn"), "server", "--listen", newAddr, "--console-listen", "off")
	m.old = newClient(t, site.Site{Endpoint: "http://" + oldAddr, AccessKey: rootUser, SecretKey: rootPassword}, nil)
	m.old.do("GET", "", "", nil)
	m.run("timeout 60 sh -c 'until cairn health; do sleep 0.2; done'", 0)
	path, err := filepath.Abs("testdata/witness.py")
	testkit.Must(t, err)
	script := func(step string) {
		t.Helper()
		t.Logf("%s: %s", step, m.run(strings.Join([]string{"python3", path, step, product, "http://" + oldAddr, "http://" + newAddr}, " "), 0))
	}
	// restartDuring restarts the old store between two pages of a listing that a command causes.
	restartDuring := func(command string) {
		t.Helper()
		g.delay(func(r *http.Request) bool {
			return isPass(r) && strings.HasPrefix(r.URL.Query().Get("key-marker"), "x/data/")
		})
		wait.Until(t, time.Minute, "no request waits", func() bool { return g.delayed.Load() == 0 })
		m.run(command, 0)
		wait.Until(t, 5*time.Minute, "the listing has reached x/data/", func() bool { return g.delayed.Load() > 0 })
		old.kill()
		g.delay(func(*http.Request) bool { return false })
		wait.Until(t, time.Minute, "the import reports the outage", func() bool { return m.status().Error != "" })
		old.start()
		m.old.do("GET", "", "", nil)
	}

	script("fill")
	m.step("cairn import plan", 0)
	g.delay(func(r *http.Request) bool { // the first pass, and the copy of objects in parts
		return isPass(r) && !r.URL.Query().Has("prefix") || isRead(r) && r.URL.Query().Has("partNumber")
	})
	m.step("cairn import start", 0)
	script("read")
	script("write")
	g.delay(func(*http.Request) bool { return false })
	wait.Until(t, 5*time.Minute, "the first pass is complete", func() bool { s := m.status(); return indexed(&s) })
	restartDuring("cairn import switched --yes")
	m.step("cairn import status --wait", 0)
	// Neither store can have an object logs next to the folder logs/.
	wait.Until(t, 5*time.Minute, "the old store has the other writes", func() bool { return m.status().Unsent <= 1 })

	var report importer.Report
	code := min(len(problems), 1) * 3
	wait.Met(3*time.Minute, func() bool { // MinIO's counts need a scan
		testkit.Must(t, json.Unmarshal(m.run("cairn import compare --json || [ $? = 3 ]", 0), &report))
		return len(report.Problems.First) >= len(problems)
	})
	wantProblems(t, report.Problems, problems...)
	if i := slices.IndexFunc(report.Buckets, func(b importer.BucketReport) bool { return b.Name == "many" }); report.Buckets[i].Changed != 0 {
		t.Errorf("report %+v", report.Buckets[i])
	}
	m.step("cairn import compare", code)
	restartDuring("cairn import finish --yes --no-wait")
	wait.Until(t, 5*time.Minute, "the comparison has ended", func() bool { return m.status().Phase != importer.Finishing })
	wantProblems(t, m.report(code).Problems, problems...)
	m.run("cairn import report --json > report.json", code)
	script("check")
	m.run("cairn verify", 0)
}
