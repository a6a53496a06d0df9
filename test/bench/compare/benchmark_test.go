//go:build linux

package main

import (
	"bytes"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/test/testkit"
)

// memoryServer stores objects. Its fault can change or replace a response.
type memoryServer struct {
	mu      sync.Mutex
	objects map[string][]byte
	fault   func(w http.ResponseWriter, r *http.Request, body []byte) []byte
}

func (m *memoryServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	body := bytes.Clone(m.objects[r.URL.Path])
	if r.Method == http.MethodPut {
		object, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		m.objects[r.URL.Path], body = object, nil
		w.Header().Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum(object)))
		w.Header().Set(encryptionHeader, r.Header.Get(encryptionHeader))
	}
	if m.fault != nil {
		body = m.fault(w, r, body)
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // the client hangs up after wrong bytes
}

// trial is a benchmark of memory servers, in which each client makes one request in each run.
type trial struct {
	benchmark
	table, saved bytes.Buffer
	peer         memoryServer
	opened       [slots]int
}

func newTrial(t *testing.T) *trial {
	tr, objects := &trial{}, newContent()
	tr.peer.objects = map[string][]byte{}
	servers := []*memoryServer{{objects: map[string][]byte{}}, &tr.peer, {objects: map[string][]byte{}}}
	tr.benchmark = benchmark{runs: 3, length: time.Nanosecond, peers: []string{againstMinIO}, table: &tr.table, saved: &tr.saved}
	tr.open = func(slot int, s setup) (*store, error) {
		tr.opened[slot]++
		server := httptest.NewServer(servers[slot])
		t.Cleanup(server.Close)
		return &store{
			setup: s, slot: slot, content: objects,
			ctx:       t.Context(),
			dir:       "/proc", // which has nothing to flush
			launcher:  &launcher{},
			endpoints: []string{server.Listener.Addr().String()},
			fixtures:  map[string]string{},
		}, nil
	}
	return tr
}

func (tr *trial) measureIn(t *testing.T, l layout, rows ...row) (results []result, runErr error) {
	runErr = tr.run(t.Context(), []group{{setup{layout: l}, rows}})
	results, err := parseResults(tr.saved.Bytes())
	testkit.Must(t, err)
	return results, runErr
}

func (tr *trial) measure(t *testing.T, rows ...row) (results []result, runErr error) {
	results, runErr = tr.measureIn(t, layouts()[0], rows...)
	if len(results) != len(rows) {
		t.Fatalf("%d rows have %d results: %v", len(rows), len(results), runErr)
	}
	return results, runErr
}

func TestWrongResponseOfThePeerFailsOnlyItsRow(t *testing.T) {
	const size = 300 * kib // more than one read
	oneObject := func(c *client) job { return job{op: reads(c.fill(size, 1, request{}), size, 1, request{})} }
	for problem, change := range map[string]func(w http.ResponseWriter, body []byte) []byte{
		"status 503":  func(w http.ResponseWriter, _ []byte) []byte { w.WriteHeader(503); return nil },
		"wrong bytes": func(_ http.ResponseWriter, body []byte) []byte { body[size-1]++; return body },
		"instead of":  func(_ http.ResponseWriter, body []byte) []byte { return body[1:] },
	} {
		t.Run(problem, func(t *testing.T) {
			t.Parallel()
			tr := newTrial(t)
			tr.runs = 2
			tr.peer.fault = func(w http.ResponseWriter, _ *http.Request, body []byte) []byte {
				if len(body) == size {
					return change(w, body)
				}
				return body
			}
			results, err := tr.measure(t, newRow("GET", 1, oneObject), newRow("PUT", 2, puts(512, request{})))
			if err == nil {
				t.Error("the benchmark reports no error")
			}
			if first := results[0]; !strings.Contains(first.Peer.Error, problem) || len(first.Own.Samples) != 2 {
				t.Errorf("the first row is %+v, want the peer's error and two runs of cairn", first)
			}
			if second := results[1]; second.failure() != "" || len(second.Peer.Samples) != 2 {
				t.Errorf("the second row is %+v, want two runs of both", second)
			}
			if !strings.Contains(tr.table.String(), "MinIO failed: GET") || tr.opened != [slots]int{1, 1} {
				t.Errorf("the stores were opened %v times, want once, and the failure in the table:\n%s", tr.opened, &tr.table)
			}
		})
	}
}

func TestBrokenPeerIsReplacedForTheNextRow(t *testing.T) {
	tr := newTrial(t)
	tr.runs = 1
	open := tr.open
	tr.open = func(slot int, s setup) (*store, error) {
		if slot == 1 && tr.opened[1] > 0 {
			tr.peer.mu.Lock()
			defer tr.peer.mu.Unlock()
			tr.peer.fault = nil
		}
		return open(slot, s)
	}
	tr.peer.fault = func(w http.ResponseWriter, _ *http.Request, body []byte) []byte {
		w.Header().Set("ETag", `"wrong"`)
		return body
	}
	results, _ := tr.measure(t, newRow("first", 1, puts(512, request{})), newRow("second", 1, puts(512, request{})))
	if !strings.Contains(results[0].Peer.Error, "the ETag is wrong") || results[1].failure() != "" || tr.opened != [slots]int{1, 2} {
		t.Errorf("the stores were opened %v times, want a new peer after its wrong ETag:\n%s", tr.opened, &tr.table)
	}
}

func TestPeerThatDoesNotStartIsTriedOnce(t *testing.T) {
	tr := newTrial(t)
	tr.runs = 1
	open, tries := tr.open, 0
	tr.open = func(slot int, s setup) (*store, error) {
		if slot == 1 {
			tries++
			return nil, errors.New("no drives")
		}
		return open(slot, s)
	}
	results, _ := tr.measure(t, newRow("first", 1, puts(512, request{})), newRow("second", 1, puts(512, request{})))
	for _, r := range results {
		if r.failure() != "MinIO failed: no drives" || tries != 1 {
			t.Errorf("after %d tries, the result is %+v, want one try and cairn's figures", tries, r)
		}
	}
}

func TestServersTakeTurnsAndEachRowIsPrintedBeforeTheNext(t *testing.T) {
	tr := newTrial(t)
	var slots, numbers []int
	first := func(*client) job {
		return job{batch: 1, op: func(c *client, i int) { slots, numbers = append(slots, c.store.slot), append(numbers, i) }}
	}
	second := func(*client) job {
		if !strings.Contains(tr.table.String(), "first") || tr.saved.Len() == 0 {
			t.Error("the first row is still held back")
		}
		return job{batch: 1, op: func(c *client, _ int) { c.check(errors.New("enough")) }}
	}
	_, _ = tr.measure(t, newRow("first", 1, first), newRow("second", 1, second))
	if !slices.Equal(slots, []int{0, 1, 1, 0, 0, 1}) || !slices.Equal(numbers, []int{0, 0, 1, 1, 2, 2}) {
		t.Errorf("the stores %v ran the operations %v", slots, numbers)
	}
}

func TestAllPeersAreComparedWithTheSameRunsOfCairn(t *testing.T) {
	tr := newTrial(t)
	tr.runs, tr.peers, tr.encrypted = 2, []string{againstMinIO, againstPrevious}, []string{oneDrive}
	var turns []string
	r := largeRow("PUT", 1, func(put request) workload {
		return func(*client) job {
			return job{batch: 1, op: func(c *client, _ int) { turns = append(turns, fmt.Sprint(c.store.slot, put.header[encryptionHeader])) }}
		}
	})
	results, err := tr.measureIn(t, layouts()[0], r)
	testkit.Must(t, err)
	if got, want := strings.Join(turns, " "), "0 1 1AES256 2 2 1AES256 1 0"; got != want || tr.opened != [slots]int{1, 1, 1} {
		t.Errorf("the turns are %q, want %q; the stores were opened %v times, want once", got, want, tr.opened)
	}
	var peers []string
	for _, r := range results {
		peers = append(peers, r.Against)
	}
	if want := []string{againstMinIO, againstEncrypted, againstPrevious}; !slices.Equal(peers, want) {
		t.Errorf("the results are against %q, want %q", peers, want)
	}
	if sides := tr.sidesOf(layouts()[1], r); len(sides) != 3 {
		t.Errorf("a layout without the column for encryption has %d sides, want 3", len(sides))
	}
}

func TestPeerThatIgnoresEncryptionFails(t *testing.T) {
	tr := newTrial(t)
	tr.runs = 1
	tr.peer.fault = func(w http.ResponseWriter, _ *http.Request, body []byte) []byte {
		w.Header().Del(encryptionHeader)
		return body
	}
	results, _ := tr.measure(t, newRow("PUT", 1, puts(512, request{header: header{encryptionHeader: "AES256"}})))
	if r := results[0]; r.Own.Error != "" || !strings.Contains(r.Peer.Error, "not encrypted") {
		t.Errorf("the result is %+v, want only the peer's error", r)
	}
}

// recordingCluster returns a store with three nodes, and a function that returns the nodes of all requests by method and path.
func recordingCluster(t *testing.T) (*store, func() map[string][]int) {
	s := &store{content: newContent(), ctx: t.Context(), dir: "/proc/sys/kernel/random"} // a few files that need no flush
	nodes, server := map[string][]int{}, &memoryServer{objects: map[string][]byte{}}
	server.fault = func(_ http.ResponseWriter, r *http.Request, body []byte) []byte {
		name := r.Method + " " + r.URL.Path
		nodes[name] = append(nodes[name], slices.Index(s.endpoints, r.Host))
		return body
	}
	for range 3 {
		node := httptest.NewServer(server)
		t.Cleanup(node.Close)
		s.endpoints = append(s.endpoints, node.Listener.Addr().String())
	}
	return s, func() map[string][]int {
		server.mu.Lock()
		defer server.mu.Unlock()
		return maps.Clone(nodes)
	}
}

func TestColdRowsReadEachObjectOnlyAsOftenAsTheySayThroughOneNode(t *testing.T) {
	const objects, runs = 5, 2
	for earlierReads := range 2 {
		s, requests := recordingCluster(t)
		c := newClient(s, 0)
		j := coldGets(512, objects, earlierReads, request{})(c)
		for run := range runs {
			j.renew(c)
			for i := range j.batch {
				j.op(c, run*j.batch+i)
			}
		}
		c.disconnect()
		testkit.Must(t, c.err)
		read := 0
		for name, nodes := range requests() {
			if !strings.HasPrefix(name, "GET") {
				continue
			}
			read++
			if len(nodes) != earlierReads+1 || nodes[0] != nodes[earlierReads] {
				t.Errorf("%s used the nodes %v, want %d times the same", name, nodes, earlierReads+1)
			}
		}
		if read != objects*runs {
			t.Errorf("%d objects were read, want %d", read, objects*runs)
		}
	}
}

func TestEachNodeKeepsItsShareOfTheUploads(t *testing.T) {
	r := row{clients: 2, forEachNode: true, workload: pinnedPuts(512, request{})}
	s, requests := recordingCluster(t)
	clients := newClients(s, (&benchmark{}).sidesOf(layouts()[2], r)[0].clients)
	defer disconnectAll(clients)
	op := r.workload(clients[0]).op
	for i, c := range clients {
		op(c, i)
		op(c, i)
		testkit.Must(t, c.err)
	}
	var shares [3]int
	for name, nodes := range requests() {
		shares[nodes[0]]++
		if nodes[0] != nodes[1] {
			t.Errorf("%s used the nodes %v, want one", name, nodes)
		}
	}
	if shares != [3]int{2, 2, 2} {
		t.Errorf("the nodes have %v clients, want two each", shares)
	}
}

func TestSwitchHidesAVX512FromEveryProduct(t *testing.T) {
	for _, p := range []product{cairn{}, minio{}} {
		for _, hidden := range []bool{false, true} {
			s := &store{product: p, content: newContent(), noAVX512: hidden}
			if got := slices.Contains(s.command().Env, withoutAVX512); got != hidden {
				t.Errorf("%T: AVX-512 is hidden: %v, want %v", p, got, hidden)
			}
		}
	}
}

func TestPeersWithTheSameNameAreRefused(t *testing.T) {
	if names, err := peerNames([]string{"bin/minio", "bin/cairn-last"}); err != nil || len(names) != 2 {
		t.Errorf("MinIO and a cairn give %q and the error %v", names, err)
	}
	if _, err := peerNames([]string{"bin/cairn-a", "bin/cairn-b"}); err == nil {
		t.Error("two cairns are accepted, although one's results would replace the other's")
	}
}

func TestColdRowFailsIfNothingComesFromTheDisk(t *testing.T) {
	tr := newTrial(t)
	cached := func(*client) job { return job{batch: 1, coldBytes: mib, op: func(*client, int) {}} }
	results, _ := tr.measure(t, newRow("cold", 1, cached))
	if !strings.Contains(results[0].Own.Error, "from a cache") {
		t.Errorf("the result is %+v, want an error", results[0])
	}
}

func TestHeadlineAndRestSplitAllRows(t *testing.T) {
	count := func(set string) (n int) {
		plan, err := selection{Set: set}.plan()
		testkit.Must(t, err)
		for _, g := range plan {
			n += len(g.rows)
		}
		return n
	}
	listed := 0
	for _, layouts := range headlines() {
		listed += len(layouts)
	}
	if headline, rest, all := count("headline"), count("rest"), count("all"); headline != listed || headline+rest != all {
		t.Errorf("%d of %d headline rows exist, and with %d others they should be all %d", headline, listed, rest, all)
	}
	seen := map[string]bool{}
	for _, r := range allRows() {
		if seen[r.name] {
			t.Errorf("two rows have the name %q, so one's result would replace the other's", r.name)
		}
		seen[r.name] = true
	}
}
