//go:build integration

package integration

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/server/core"
	"cairn/server/status"
	"cairn/server/status/conditions"
)

// unmount takes away drives of a single-node store while it is stopped.
func (s *advisedStore) unmount(dirs ...string) {
	s.Helper()
	s.halt()
	for _, dir := range dirs {
		s.must(s.fs.MkdirAll(path.Dir("/away"+dir), 0o755))
		s.must(s.fs.Rename(dir, "/away"+dir))
	}
	s.launch()
	for _, dir := range dirs {
		s.condition("drive-failing:"+dir, true)
	}
}

// remount brings back those drives of unmount that the recommended command has named.
func remount(s *advisedStore) {
	s.Helper()
	named := 0
	for _, d := range s.status().Drives {
		if _, err := s.fs.Stat("/away" + d.Path); err == nil && strings.Contains(s.said, d.Path) {
			s.must(s.fs.Rename("/away"+d.Path, d.Path))
			named++
		}
	}
	if named == 0 {
		s.Fatalf("it names no drive that is down: %s", s.said)
	}
}

// inOneZone is the number of objects that fillZones stores. With so many, every zone gets some.
const inOneZone = 60

// fillZones stores objects that are each in only one zone.
func (s *advisedStore) fillZones() {
	s.Helper()
	for i := range inOneZone {
		_, err := s.s3("PUT", fmt.Sprint("/photos/zone", i), make([]byte, 2000), "ONEZONE_IA")
		s.must(err)
	}
}

// requests returns the number of S3 requests in the metrics of a single-node store, and how many of them have failed.
func (m *machine) requests() (all, failed float64) {
	m.Helper()
	req, err := http.NewRequestWithContext(m.Context(), http.MethodGet, "http://127.0.0.1:9001/metrics", nil)
	m.must(err)
	transport := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return m.host.Dial(ctx, addr) }}
	defer transport.CloseIdleConnections()
	resp, err := transport.RoundTrip(req)
	m.must(err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	m.must(err)
	for _, line := range regexp.MustCompile(`(?m)^cairn_s3_requests_total\{.*status="(\d).*\} (\S+)$`).FindAllStringSubmatch(string(text), -1) {
		n, err := strconv.ParseFloat(line[2], 64)
		m.must(err)
		if all += n; line[1] == "5" {
			failed += n
		}
	}
	return all, failed
}

// serviceStates returns the states of a node that rejects requests, or soon will.
func serviceStates() []advised {
	three := []string{"zones: 3", "drives-per-zone: 2"}
	var disk *tightDisk
	tight := func(m *machine) {
		disk = &tightDisk{Mem: m.fs, dir: m.dir}
		m.setting("reserve", "1MiB")
		m.env = func(e *core.Env) { e.FS = disk }
	}
	free := func(*advisedStore) { disk.left.Store(0) }
	failing := func(s *advisedStore) bool { // as the Prometheus rule decides it
		all, failed := s.requests()
		for i := range inOneZone {
			_, _ = s.s3("GET", fmt.Sprint("/photos/zone", i), nil)
		}
		allNow, failedNow := s.requests()
		return (failedNow-failed)/(allNow-all) > 0.05
	}
	return []advised{
		{name: "data directory full", before: tight, id: "data-directory-full:node-1", says: "Delete other files there", words: true,
			cause: func(*advisedStore) { disk.left.Store(100 << 10) }, last: free},
		{name: "no space for audit records", before: tight, id: "not-ready:node-1", says: "Free space in the data directory", cause: func(s *advisedStore) {
			s.do("cairn audit start --file --when-full hold")
			disk.left.Store(30 << 10)
		}, last: free},
		{name: "requests fail", settings: three, rule: "errors", cause: func(s *advisedStore) {
			s.fillZones()
			s.unmount(s.drive("a", 1), s.drive("a", 2))
			s.serving()
			if !failing(s) {
				s.Fatal("the metrics show no failed requests")
			}
		}, text: func(*advisedStore) string { return conditions.ByName()["errors"].Do }, last: func(s *advisedStore) {
			remount(s)
			s.until("requests succeed", func() bool { return !failing(s) })
		}},
	}
}

// repairStates returns the states of a store that has less redundancy than it should.
func repairStates() []advised {
	three := []string{"zones: 3", "drives-per-zone: 2"}
	return []advised{
		{name: "one drive from loss", settings: three, id: "redundancy-low", says: "Bring back or replace", cause: func(s *advisedStore) {
			s.fillZones()
			s.unmount(drive1(s))
		}, last: func(s *advisedStore) {
			remount(s)
			s.until("the data is healthy", func() bool { return strings.Contains(s.do("cairn status"), "healthy") })
		}},
		{name: "repair waits for a drive", settings: three, id: "repair-stuck", says: "Bring back or replace", cause: func(s *advisedStore) {
			s.unmount(drive1(s))
			s.serving()
			s.store(2)
		}, last: remount},
		{name: "repair is impossible", id: "repair-stuck", says: "restore from a backup", fails: true, cause: func(s *advisedStore) {
			s.rot(drive1(s))
			for i := range sizes() {
				_, _ = s.s3("GET", fmt.Sprintf("/photos/%d", i), nil)
			}
			_, _ = s.run("cairn verify")
		}, last: func(s *advisedStore) {
			for _, m := range regexp.MustCompile(`photos/"?(\d)`).FindAllStringSubmatch(s.said, -1) { // only those that it names
				s.store(int(m[1][0] - '0'))
			}
		}},
		{name: "copy of the metadata lost", settings: three, id: "metadata-copy:1", says: "cairn replaces", words: true, cause: func(s *advisedStore) {
			s.halt()
			s.must(s.fs.RemoveTree(drive1(s) + "/state"))
			s.launch()
			for range 500 { // it is replaced within seconds
				if out, _ := s.run("cairn status"); strings.Contains(out, "has stopped") {
					return
				}
				time.Sleep(20 * time.Millisecond)
			}
			s.Fatal("status does not report it")
		}, last: func(s *advisedStore) {
			s.until("all groups have five voters", func() bool {
				return !slices.ContainsFunc(s.status().Groups, func(g status.Group) bool { return g.Voters != 5 || g.Trouble != "" })
			})
		}},
		{name: "removal of a zone paused", nodes: []string{"a1", "b1"}, id: "zone-rule", says: "that you are removing", cause: func(s *advisedStore) {
			s.do("cairn cluster pause")
			s.do("cairn cluster leave b1")
			time.Sleep(time.Minute)
			s.store(2) // in one zone
		}},
	}
}
