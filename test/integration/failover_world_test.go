//go:build integration

package integration

import (
	"context"
	"io"
	"net"
	"net/http"
	"regexp"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/server"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/recovery/backup"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
)

const publicPolicy = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::docs/*"}]}`

func (w *world) heal() { w.link(netsim.Rule{Latency: netsim.Duration(20 * time.Millisecond)}) }

// mirrored makes the west the primary, with one bucket.
func (w *world) mirrored(bucket string) {
	w.west.do("replication mirror east --enable-versioning --yes")
	w.west.root.makeBucket(bucket)
	w.west.root.gets("GET "+bucket+"?replication", "cairn-whole-store")
	w.east.root.gets("GET "+bucket+"?replication", "cairn-whole-store")
}

func (s *failoverSite) drain() { s.Helper(); s.do("replication status --wait --timeout 5m") }

// ids returns the IDs of a key's versions and delete markers, newest first.
func (c siteClient) ids(bucket, key string) (all []string) {
	c.Helper()
	for _, m := range regexp.MustCompile(`<Key>`+key+`</Key><VersionId>([^<]+)<`).FindAllStringSubmatch(c.do("GET "+bucket+"?versions", ""), -1) {
		all = append(all, m[1])
	}
	return all
}

// reads returns the body of an object, or the error.
func (c siteClient) reads(path string) string {
	out, err := c.try("GET "+path, "")
	if err != nil {
		return err.Error()
	}
	return out
}

// anonymous returns the response to a GET without a signature.
func (s *failoverSite) anonymous(path string) string {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return s.host.Dial(ctx, addr) }}
	res, err := (&http.Client{Transport: transport}).Get("http://" + s.node + ":9000/" + path)
	testkit.Must(s.T, err)
	defer res.Body.Close()
	if body, _ := io.ReadAll(res.Body); res.StatusCode == http.StatusOK {
		return string(body)
	}
	return res.Status
}

func (s *failoverSite) backUp() string {
	dir := s.TempDir() + "/backup"
	s.do("backup metadata --output " + dir)
	return dir
}

// restore stops the store, restores its metadata, and starts it.
func (s *failoverSite) restore(dir string) {
	s.halt()
	from, err := backup.Open(s.Context(), backup.Folder{FS: vfsx.OS(), Path: dir})
	testkit.Must(s.T, err)
	cfg := config.Default()
	cfg.DataDir, cfg.Reserve = s.dir, 1
	_, err = server.RestoreMetadata(s.Context(), cfg, core.Env{FS: s.fs}, from, backup.RestoreOptions{Replace: true}, nil)
	testkit.Must(s.T, err)
	s.start()
}

// snapshot copies the disks of the store as they are now. revert stops the store, puts the copy back, and starts it.
func (s *failoverSite) snapshot() (revert func()) {
	image := s.fs.KillClone()
	return func() {
		s.halt()
		s.fs = image.KillClone()
		s.start()
	}
}

func (s *failoverSite) restart() {
	s.halt()
	s.start()
}
