//go:build linux

package main

import (
	"bytes"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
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
	}
	if m.fault != nil {
		body = m.fault(w, r, body)
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // the client hangs up after wrong bytes
}

// trial is a benchmark of two memory servers, in which each client makes one request in each run.
type trial struct {
	benchmark
	table, saved bytes.Buffer
	peer         memoryServer
	opened       [2]int
}

func newTrial(t *testing.T) *trial {
	tr, objects := &trial{}, newContent()
	tr.peer.objects = map[string][]byte{}
	servers := []*memoryServer{{objects: map[string][]byte{}}, &tr.peer}
	tr.benchmark = benchmark{runs: 3, length: time.Nanosecond, peerName: againstMinIO, table: &tr.table, saved: &tr.saved}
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

func (tr *trial) measure(t *testing.T, rows ...row) (results []result, runErr error) {
	runErr = tr.run(t.Context(), []group{{setup{layout: layouts()[0]}, rows}})
	results, err := parseResults(tr.saved.Bytes())
	testkit.Must(t, err)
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
			if !strings.Contains(tr.table.String(), "MinIO failed: GET") || tr.opened != [2]int{1, 1} {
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
	if !strings.Contains(results[0].Peer.Error, "the ETag is wrong") || results[1].failure() != "" || tr.opened != [2]int{1, 2} {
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
