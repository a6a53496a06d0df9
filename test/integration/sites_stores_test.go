//go:build integration && stores

package integration

import (
	"bytes"
	"encoding/base64"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/wait"
)

const storeAccessKey, storeSecretKey = "replicator", "secret-of-the-store"

// TestReplicationReachesMinIOAndVersity replicates to the programs that MINIO and VERSITY name. They listen on loopback
// only.
func TestReplicationReachesMinIOAndVersity(t *testing.T) {
	minio, versity := os.Getenv("MINIO"), os.Getenv("VERSITY")
	if minio == "" || versity == "" {
		t.Fatal("set MINIO to the path of a minio binary, and VERSITY to that of versitygw")
	}
	startMinIO := func(t *testing.T, addr string, env ...string) {
		env = append(env, "MINIO_ROOT_USER="+storeAccessKey, "MINIO_ROOT_PASSWORD="+storeSecretKey, "MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off")
		startOtherStore(t, env, minio, "server", "--quiet", "--address", addr, t.TempDir())
	}
	t.Run("MinIO", func(t *testing.T) {
		addr := ports.Reserve(t)
		startMinIO(t, addr, "MINIO_KMS_SECRET_KEY=test:"+base64.StdEncoding.EncodeToString(testkit.Content(1, 32)))
		replicateTo(t, addr, true, "encryption", "conditional-put")
	})
	t.Run("MinIO without versioning and KMS", func(t *testing.T) {
		addr := ports.Reserve(t)
		startMinIO(t, addr)
		replicateTo(t, addr, false, "conditional-put")
	})
	for name, versioned := range map[string]bool{"Versity": true, "Versity without versioning": false} {
		t.Run(name, func(t *testing.T) {
			addr := ports.Reserve(t)
			args := []string{"--quiet", "--port", addr, "posix"}
			if versioned {
				args = append(args, "--versioning-dir", t.TempDir())
			}
			startOtherStore(t, []string{"ROOT_ACCESS_KEY=" + storeAccessKey, "ROOT_SECRET_KEY=" + storeSecretKey}, versity,
				append(args, t.TempDir())...)
			replicateTo(t, addr, versioned)
		})
	}
}

// startOtherStore runs a program until the test ends, with only this environment.
func startOtherStore(t *testing.T, env []string, program string, args ...string) {
	var out bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(env, "HOME="+t.TempDir()), &out, &out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		if _ = cmd.Wait(); t.Failed() {
			t.Logf("%s:\n%s", program, &out)
		}
	})
}

// replicateTo tests a store, whose bucket gets versioning and object lock if locks is set.
func replicateTo(t *testing.T, addr string, locks bool, features ...string) {
	harness.Unencrypted(t) // not every store encrypts, so only single objects ask for it
	var broken atomic.Bool
	var firsts atomic.Int32
	forward := &httputil.ReverseProxy{Transport: &http.Transport{DisableCompression: true}, Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host = "http", addr
	}, ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }}
	firstDone := make(chan struct{})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		if query.Get("partNumber") == "2" && broken.Load() {
			_, _ = io.Copy(io.Discard, r.Body)
			select {
			case <-firstDone:
				time.Sleep(100 * time.Millisecond)
			case <-r.Context().Done():
			}
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		if forward.ServeHTTP(w, r); query.Get("partNumber") == "1" && firsts.Add(1) == 3 {
			close(firstDone)
		}
	}))
	t.Cleanup(proxy.Close)

	p := &place{T: t, name: "cairn", cluster: cores.New(cores.Options{Zones: 1, NodesPerZone: 1, Seed: 1, Workers: true, Plaintext: true})}
	t.Cleanup(func() { p.must(p.cluster.Close()) })
	p.must(cores.Start(t.Context(), p.cluster))
	p.must(p.core().Objects.PutBucketVersioning(t.Context(), harness.Account, bucket, true))
	store := site.Site{Name: "other", Endpoint: "http://" + addr, AccessKey: storeAccessKey, SecretKey: storeSecretKey}
	m := newMirror(p, store)
	m.patience = 45 * time.Second
	create := &site.Request{Method: http.MethodPut}
	if locks {
		create.Header = http.Header{"X-Amz-Bucket-Object-Lock-Enabled": {"true"}}
	}
	wait.NoError(t, time.Minute, func() error {
		_, _, err := m.try(create)
		return err
	})
	rejects := m.probe(bucket)
	t.Logf("rejects %q", rejects)
	for _, feature := range append(features, "tags", "multipart-uploads", "md5-etags") {
		if slices.Contains(rejects, feature) {
			t.Errorf("the store has %s, and the probe says that it does not", feature)
		}
	}
	m.register(rejects...)
	m.exercise()

	m.put("huge", testkit.Content(7, 65<<20))
	m.putParts("secret parts", encryptedIf(m.has("encryption")), testkit.Content(8, 5<<20), testkit.Content(9, 9))
	m.settle()
	m.wantCopy("huge", testkit.Content(7, 65<<20))
	m.wantCopy("secret parts", append(testkit.Content(8, 5<<20), testkit.Content(9, 9)...))
	m.wantDifferences()
	m.exerciseImpossibleKeys()

	m.store.Endpoint = proxy.URL
	m.register(rejects...)
	if m.interruptUploads(broken.Store); firsts.Load() != 3 {
		t.Errorf("the first parts of 3 uploads were sent %d times", firsts.Load())
	}
	if locks {
		// Versity lets even its root user bypass a GOVERNANCE retention only if the bucket's policy says so.
		m.send(&site.Request{Method: http.MethodPut, Query: "policy=", Body: []byte(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow",` +
			`"Principal":{"AWS":["` + storeAccessKey + `"]},"Action":"s3:BypassGovernanceRetention","Resource":"arn:aws:s3:::` + bucket + `/*"}]}`)})
		m.exerciseLocks()
	}
}

func encryptedIf(on bool) *objects.EncryptionInput {
	if !on {
		return nil
	}
	return &objects.EncryptionInput{Mode: metapb.Encryption_SSE_S3}
}

// exerciseImpossibleKeys writes keys that a file system cannot have. Each arrives or fails, and verify says which.
func (m *mirror) exerciseImpossibleKeys() {
	ids := map[string]string{}
	for _, key := range []string{"deep/er", "large/below", "with data/", "long/" + strings.Repeat("x", 300), "../up", "/first", "tab\tand\nline"} {
		ids[key] = m.put(key, []byte("odd"))
	}
	m.put("after them", []byte("x"))
	s := m.until("settled", func(s status.Replication) bool { return s.Pending == 0 })
	m.wantCopy("after them", []byte("x"))
	var missing []string
	for key := range ids {
		if i := slices.IndexFunc(s.Failures, func(f status.ReplicationFailure) bool { return f.Key == key }); i >= 0 {
			m.Logf("%.20q: %s", key, s.Failures[i].Error)
			missing = append(missing, "missing "+key)
		} else {
			m.wantCopy(key, []byte("odd"))
		}
	}
	m.wantDifferences(missing...)
	for key, id := range ids {
		m.delete(key, id)
	}
	m.drain()
	m.wantDifferences()
}
