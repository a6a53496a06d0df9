//go:build integration

package integration

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/cmd/cairn/cli"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/replication/site"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/servertest"
	"cairn/test/testkit/wait"
)

// world is two sites that have registered each other with their root credentials.
type world struct {
	*testing.T
	sim        *netsim.Sim
	network    *memnet.Network
	west, east *failoverSite
	others     []*failoverSite // see third
}

// failoverSite is a single-node store or a node, with its operator's shell.
type failoverSite struct {
	*testing.T
	name, node, dir string
	host            *memnet.Host
	fs              *memfs.Mem
	root            siteClient
	stop            func()               // nil: it does not run
	cluster         func(*config.Config) // makes it a node; may be nil
}

func twoSites(t *testing.T, test func(w *world)) { twoSitesOf(t, 1, test) }

// twoSitesOf runs a test with several nodes in each site. It uses the last ones, and sites call the first ones.
func twoSitesOf(t *testing.T, nodes int, test func(w *world)) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		w := &world{T: t, sim: netsim.New(1)}
		defer w.sim.Close()
		network := memnet.New(w.sim)
		w.network = network
		defer func() {
			for _, s := range w.others {
				s.halt()
			}
		}()
		for _, at := range []struct {
			name string
			last **failoverSite
		}{{"west", &w.west}, {"east", &w.east}} {
			for n := range nodes {
				s := newFailoverSite(t, network, at.name, n, nodes > 1, *at.last)
				defer s.halt()
				*at.last = s
			}
		}
		if nodes == 1 {
			w.link(netsim.Rule{Latency: netsim.Duration(20 * time.Millisecond)})
		}
		w.west.register(w.east, w.east.root)
		w.east.register(w.west, w.west.root)
		test(w)
	})
}

func (w *world) link(rules ...netsim.Rule) { testkit.Must(w.T, w.sim.Set(netsim.Rules{Rules: rules})) }

func (w *world) cut() { w.link(netsim.Rule{Partition: true}) }

// backlog writes an object that needs 45 seconds to reach the other site, unless that is registered again.
func backlog(from, to *failoverSite, path, letter string) {
	from.register(to, to.root, "--bandwidth 20KiB/s")
	from.root.do("PUT "+path, strings.Repeat(letter, 900<<10))
}

// interrupt cuts the power of the west while a command waits for a backlog, and starts it again.
func (w *world) interrupt(line string) {
	var command sync.WaitGroup
	command.Go(func() { _, _ = w.west.run(line) }) // ends with its server
	w.west.shows("replication home", "MOVING")
	w.cut()
	w.west.powerCut()
	command.Wait()
	w.west.start()
	w.link()
	w.west.register(w.east, w.east.root)
}

// both creates a bucket on both sites, and replicates it in both directions.
func (w *world) both(bucket string) {
	w.west.root.makeBucket(bucket)
	w.east.root.makeBucket(bucket)
	w.west.do("replication add " + bucket + " east --deletes")
	w.east.do("replication add " + bucket + " west --deletes")
	// A new rule begins with a walk. Whatever a test breaks next must not decide by chance whether that walk ends.
	w.west.drain()
	w.east.drain()
}

// says returns an error unless the text or error contains all parts.
func says(got any, parts ...string) error {
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(got), part) {
			return fmt.Errorf("%q is missing in: %v", part, got)
		}
	}
	return nil
}

// newFailoverSite starts the n-th node of a site. before is the previous one.
func newFailoverSite(t *testing.T, network *memnet.Network, name string, n int, clustered bool, before *failoverSite) *failoverSite {
	s := &failoverSite{T: t, name: name, node: name + strings.Repeat("x", n), dir: t.TempDir(), fs: memfs.New()}
	s.host = network.Host(netsim.Place{Node: topology.NodeID(s.node), Zone: topology.Zone(name)})
	token := ""
	if before != nil {
		testkit.Must(t, os.CopyFS(s.dir, os.DirFS(before.dir))) // the root credentials
		testkit.Must(t, os.Chmod(filepath.Join(s.dir, "credentials.json"), 0o600))
		token = regexp.MustCompile(`\S{40,}`).FindString(before.do("cluster token"))
	}
	keys, _, err := config.EnsureCredentials(s.dir)
	testkit.Must(t, err)
	s.root = s.as(keys.AccessKey, keys.SecretKey)
	if clustered {
		s.cluster = func(cfg *config.Config) {
			cfg.Node, cfg.Zone, cfg.ClusterListen, cfg.ClusterAdvertise = s.node, s.node, s.node+":9002", s.node+":9002"
			if cfg.ClusterInit = before == nil; before != nil {
				cfg.Join, cfg.JoinToken = []string{name + ":9002"}, token
			}
		}
	}
	s.start()
	return s
}

// The account "other" exists on both sites, with different keys.
func (s *failoverSite) other() siteClient {
	return s.as("OTHER"+strings.ToUpper(s.name), "the secret of "+s.name)
}

func (s *failoverSite) start() {
	cfg := config.Default()
	cfg.DataDir, cfg.Listen, cfg.AdminListen, cfg.ConsoleListen = s.dir, s.node+":9000", s.node+":9001", "off"
	cfg.CacheBytes, cfg.BufferBytes, cfg.Reserve = 4<<20, 32<<20, 1
	cfg.CustomerKeysOverHTTP = true
	other := s.other().link.Site
	cfg.Accounts = []config.Account{{Name: "other", ID: config.AccountID("other"), AccessKey: other.AccessKey, SecretKey: other.SecretKey}}
	if s.cluster != nil {
		s.cluster(&cfg)
	}
	listen := func(_ context.Context, addr string) (net.Listener, error) { return s.host.Listen(addr) }
	srv := servertest.Start(s.T, cfg, core.Env{
		FS: s.fs, ListenClients: listen, Listen: listen, Dial: s.host.Dial, DialSite: s.host.Dial, Tune: harness.Small,
		Logger: slog.New(slog.NewTextHandler(s.Output(), &slog.HandlerOptions{Level: slog.LevelError})).With("at", s.name),
	})
	s.stop = srv.Stop
	wait.NoError(s, time.Minute, srv.Ready)
}

func (s *failoverSite) halt() {
	if s.stop != nil {
		s.stop()
		s.stop = nil
	}
}

// powerCut ends the store. Its next start finds only what was durable at this moment.
func (s *failoverSite) powerCut() {
	left := s.fs.CrashClone(1)
	s.halt()
	s.fs = left
}

func (s *failoverSite) register(other *failoverSite, as siteClient, flags ...string) {
	s.Helper()
	file := filepath.Join(s.TempDir(), "secret")
	testkit.Must(s.T, os.WriteFile(file, []byte(as.link.Site.SecretKey), 0o600))
	s.do(fmt.Sprintf("site add %s --endpoint http://%[1]s:9000 --no-tls --access-key %s --secret-key-file %s --replace --yes ", other.name, as.link.Site.AccessKey, file) + strings.Join(flags, " "))
}

// run runs a command line without a terminal, and returns all its output.
func (s *failoverSite) run(line string) (string, error) {
	var out bytes.Buffer
	args := append(strings.Fields(line), "--data-dir", s.dir, "--admin", "http://"+s.node+":9001")
	if cli.Run(s.Context(), args, cli.Deps{
		Stdout: &out, Stderr: &out, Now: time.Now, Dial: func(ctx context.Context, _, addr string) (net.Conn, error) { return s.host.Dial(ctx, addr) },
	}) != cli.ExitOK {
		return out.String(), fmt.Errorf("%s: cairn %s: %s", s.name, line, &out)
	}
	return out.String(), nil
}

// do runs a command that must succeed and print the parts.
func (s *failoverSite) do(line string, parts ...string) string {
	s.Helper()
	out, err := s.run(line)
	testkit.Must(s.T, errors.Join(err, says(out, parts...)))
	return out
}

// fails runs a command that must fail and print the parts.
func (s *failoverSite) fails(line string, parts ...string) string {
	s.Helper()
	out, err := s.run(line)
	if err == nil {
		s.Fatalf("%s: cairn %s succeeds: %s", s.name, line, out)
	}
	testkit.Must(s.T, says(out, parts...))
	return out
}

// shows waits until a command prints the parts.
func (s *failoverSite) shows(line string, parts ...string) {
	s.Helper()
	wait.NoError(s, 30*time.Second, func() error {
		out, _ := s.run(line)
		return says(out, parts...)
	})
}

// condition waits until the status has a condition, or does not have it.
func (s *failoverSite) condition(name string, want bool) {
	s.Helper()
	wait.NoError(s, 30*time.Second, func() error {
		if has := strings.Contains(s.do("status --json"), `"`+name+`"`); has != want {
			return fmt.Errorf("condition %s: %v", name, has)
		}
		return nil
	})
}

// addUser creates a user who can use a bucket.
func (s *failoverSite) addUser(name, bucket string) (k admin.UserKey) {
	s.Helper()
	testkit.Must(s.T, json.Unmarshal([]byte(s.do("user add "+name+" --read-write --json --bucket "+bucket)), &k))
	return k
}

// siteClient is an S3 client at a site.
type siteClient struct {
	*testing.T
	link *site.Link
}

func (s *failoverSite) as(accessKey, secretKey string) siteClient {
	at := site.Site{Name: s.name, Kind: site.S3, Endpoint: "http://" + s.node + ":9000", Plaintext: true, Region: "us-east-1", AccessKey: accessKey, SecretKey: secretKey}
	link, err := site.NewLink(at, s.host.Dial, time.Now)
	testkit.Must(s.T, err)
	s.Cleanup(link.Close)
	return siteClient{s.T, link}
}

// try sends a request like "PUT bucket/key?tagging". header contains names and values.
func (c siteClient) try(request, body string, header ...string) (string, error) {
	r := &site.Request{Body: []byte(body), Header: http.Header{}}
	r.Method, request, _ = strings.Cut(request, " ")
	if request, r.Query, _ = strings.Cut(request, "?"); r.Query != "" && !strings.Contains(r.Query, "=") {
		r.Query += "="
	}
	r.Bucket, r.Key, _ = strings.Cut(request, "/")
	sum := md5.Sum(r.Body)
	r.Header.Set("Content-MD5", base64.StdEncoding.EncodeToString(sum[:]))
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	_, out, err := c.link.Do(c.Context(), r, 1<<20)
	return string(out), err
}

func (c siteClient) do(request, body string, header ...string) string {
	c.Helper()
	out, err := c.try(request, body, header...)
	if err != nil {
		c.Fatalf("%s: %s: got %v, want success", c.link.Site.Name, request, err)
	}
	return out
}

// putWithCustomerKey writes an object with SSE-C, which cannot replicate.
func (c siteClient) putWithCustomerKey(path string) {
	c.Helper()
	const prefix = "X-Amz-Server-Side-Encryption-Customer-"
	key := bytes.Repeat([]byte{1}, 32)
	sum, encode := md5.Sum(key), base64.StdEncoding.EncodeToString
	c.do("PUT "+path, "secret", prefix+"Algorithm", "AES256", prefix+"Key", encode(key), prefix+"Key-Md5", encode(sum[:]))
}

// gets waits until the response to a request, or its error, contains the parts.
func (c siteClient) gets(request string, parts ...string) {
	c.Helper()
	wait.NoError(c, 15*time.Second, func() error {
		out, err := c.try(request, "")
		return says(fmt.Sprint(out, err), parts...)
	})
}

// rejects checks that a request fails with the parts in its message.
func (c siteClient) rejects(request, body string, parts ...string) {
	c.Helper()
	_, err := c.try(request, body)
	if err == nil {
		c.Fatalf("%s accepts %s", c.link.Site.Name, request)
	}
	testkit.Must(c.T, says(err, parts...))
}

const versioningEnabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"

func (c siteClient) makeBucket(name string) {
	c.Helper()
	c.do("PUT "+name, "")
	c.do("PUT "+name+"?versioning", versioningEnabled)
}
