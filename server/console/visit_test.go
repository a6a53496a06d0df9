package console

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"cairn/server/console/links"
)

func TestVisitorGetsAPageAtTheLimitOfArchives(t *testing.T) {
	s := newStage(t)
	b := &fakeBucket{versions: []version{{"f/a", "1", "a"}}}
	s.s3 = func(w http.ResponseWriter, r *http.Request, key string) {
		if key == "f/a" {
			<-t.Context().Done() // so the archive keeps its place
		}
		b.serve(w, r, key)
	}
	s.links["FOLDER"] = links.Link{ID: "ONE", Bucket: "b", Key: "f/", Folder: true, Until: time.Now().Add(time.Hour)}
	for range archivesMax {
		resp, err := http.Get(s.url + "link/FOLDER?as=zip")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
	}
	resp, text := s.ask("GET", "link/FOLDER?as=zip", "")
	if resp.StatusCode != http.StatusTooManyRequests || !strings.HasPrefix(resp.Header.Get("Content-Type"), "text/html") || !strings.Contains(text, "limit of 64") {
		t.Errorf("got %d %s, want 429 and a page with the limit", resp.StatusCode, text)
	}
}

func TestArchiveEndsWithItsLink(t *testing.T) {
	s := newStage(t)
	b := &fakeBucket{versions: []version{{"f/a", "1", "a"}, {"f/b", "1", "b"}}}
	s.s3 = func(w http.ResponseWriter, r *http.Request, key string) {
		if key == "f/a" {
			delete(s.links, "FOLDER")
		}
		b.serve(w, r, key)
	}
	s.links["FOLDER"] = links.Link{ID: "ONE", Bucket: "b", Key: "f/", Folder: true, Until: time.Now().Add(time.Hour)}
	resp, err := http.Get(s.url + "link/FOLDER?as=zip")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if got, err := io.ReadAll(resp.Body); err == nil || strings.Contains(string(got), "f/b") {
		t.Errorf("got %q and %v, want an archive that breaks off before f/b", got, err)
	}
}
