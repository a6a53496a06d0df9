//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// person does tasks by the labels that a page shows, and counts the clicks.
type person struct {
	*tab
	clicks int
}

func (p *person) click(name string) {
	p.t.Helper()
	p.tab.click(name)
	p.clicks++
}

// page goes to one of the main pages, which are in a menu on a phone.
func (p *person) page(name string) {
	p.t.Helper()
	p.until("the menu, or the pages", find("Menu")+" || "+find(name))
	phone := false
	if err := p.run("!!"+find("Menu"), &phone); err != nil {
		p.t.Fatal(err)
	}
	if phone {
		p.click("Menu")
	}
	p.click(name)
}

// task logs how many clicks it takes, and fails if they are more than most.
func (p *person) task(name string, most int, do func()) {
	p.t.Helper()
	p.clicks = 0
	do()
	p.t.Logf("%s: %d clicks", name, p.clicks)
	if p.clicks > most {
		p.t.Errorf("%s takes %d clicks, at most %d are wanted", name, p.clicks, most)
	}
	p.checkPage(name)
	p.fits(name)
}

// fits fails if the page scrolls sideways, at any width that people have.
func (p *person) fits(name string) {
	p.t.Helper()
	p.shot(name)
	var width, height int
	if err := p.run(`innerWidth`, &width); err == nil {
		_ = p.run(`innerHeight`, &height)
	}
	for _, w := range []int{360, 600, 768, 1024, 2000} {
		p.size(w, 800)
		over := 0
		if err := p.run(`new Promise((ok) => requestAnimationFrame(() => setTimeout(() => ok(document.documentElement.scrollWidth - document.documentElement.clientWidth))))`, &over); err != nil || over > 0 {
			p.shot(fmt.Sprint(name, "-", w))
			p.t.Errorf("%s: the page is %d pixels wider than a screen of %d (%v)", name, over, w, err)
		}
	}
	p.size(width, height)
}

// TestConsoleFiles does what people do with files most often, on a desktop, and on a phone behind a proxy that serves
// the console below a prefix.
func TestConsoleFiles(t *testing.T) {
	at := freePorts(t, 1)[0]
	p := start(t, "--console-listen", at)
	direct, err := url.Parse("http://" + at)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httptest.NewServer(http.StripPrefix("/below/here", httputil.NewSingleHostReverseProxy(direct)))
	defer proxy.Close()
	b := startChrome(t)
	for _, size := range []struct {
		name          string
		width, height int
		home          string
	}{{"desktop", 1280, 800, "http://" + at + "/"}, {"phone", 360, 740, proxy.URL + "/below/here/"}} {
		b.part(t, size.name, func(t *testing.T) {
			c := p.client()
			bucket := "files-" + size.name
			if _, err := c.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &bucket}); err != nil {
				t.Fatal(err)
			}
			if _, err := c.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: &bucket, VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}}); err != nil {
				t.Fatal(err)
			}
			w := &person{tab: b.tab(size.width, size.height)}
			w.open(size.home)
			w.signIn(p.access, p.secret)
			w.trouble()
			fileTasks(t, w, c, bucket)
		})
	}
}

func fileTasks(t *testing.T, w *person, c *s3.Client, bucket string) {
	dir := filepath.Join(t.TempDir(), "Trip")
	const long = "a name that is much too long for the column of a small screen, with its number 2026.txt"
	for _, name := range []string{"notes.txt", "2026/Harbour.txt", "2026/" + long} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte("this is "+name), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	w.visit("#/b/" + bucket)
	w.task("upload a folder", 1, func() {
		w.do("Page.setInterceptFileChooserDialog", map[string]any{"enabled": true})
		w.click("Upload folder")
		w.files("input[webkitdirectory]", dir)
		w.see("3 files uploaded")
		w.see("Trip")
	})
	head, err := c.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: &bucket, Key: aws.String("Trip/notes.txt")})
	if err != nil || head.CacheControl != nil {
		t.Errorf("an upload is stored with the browser's Cache-Control: %+v, %v", head, err)
	}

	w.task("find a file", 1, func() {
		w.fill("Search names in this folder and its subfolders", "harb")
		w.see("1 match ·")
		w.click("Trip/2026/Harbour.txt")
		w.see("this is 2026/Harbour.txt")
	})
	link := ""
	w.task("share a file for a week", 2, func() {
		w.click("Share")
		w.click("Create link")
		w.until("the link", `document.querySelector('#share-link')`)
		w.see("Active links")
		if err := w.run(`document.querySelector('#share-link').value`, &link); err != nil {
			t.Fatal(err)
		}
	})
	w.checkKeyboard("a share link")
	visitLink(t, w, link, "this is 2026/Harbour.txt")
	w.click("Revoke")
	w.see("Link revoked")
	if resp, text := visitURL(t, link); resp.StatusCode != http.StatusNotFound || !strings.Contains(text, "expired") {
		t.Errorf("a revoked link: %s %s", resp.Status, text)
	}
	w.tab.click("Close")

	w.visit("#/b/" + bucket)
	w.fill("Search names in this folder and its subfolders", "")
	w.task("delete and restore a folder", 6, func() {
		w.click("Select Trip")
		w.click("Delete")
		w.until("the question", `document.querySelector('dialog[open] form')`)
		w.click("Delete")
		w.see("Deleted 3 files")
		if _, err := get(t.Context(), c, bucket, "Trip/notes.txt"); err == nil {
			t.Error("the folder is still there")
		}
		w.click("Show deleted")
		w.click("Select Trip")
		w.click("Restore")
		w.see("Restored 3 files")
	})
	for _, name := range []string{"notes.txt", "2026/Harbour.txt", "2026/" + long} {
		wantObject(t, c, bucket, "Trip/"+name, []byte("this is "+name))
	}
	w.task("delete and restore a file", 5, func() {
		w.visit("#/b/" + bucket + "?p=Trip%2F")
		w.click("Select notes.txt")
		w.click("Delete")
		w.until("the question", `document.querySelector('dialog[open] form')`)
		w.click("Delete")
		w.see("Deleted 1 file")
		w.click("Restore notes.txt")
		w.see("Restored 1 file")
	})
	wantObject(t, c, bucket, "Trip/notes.txt", []byte("this is notes.txt"))

	put(t, c, bucket, "Trip/notes.txt", bytes.Repeat([]byte("x"), 100_000))
	w.task("see what uses the space", 3, func() {
		w.page("Usage")
		w.see("Storage usage")
		w.click(bucket)
		w.see("By age")
		w.see("Trip")
		w.see("in 1 previous version")
	})
	w.checkKeyboard("usage")
	w.task("empty and delete a bucket", 7, func() {
		w.click("Empty bucket…")
		w.fill("What to delete", "all")
		w.see("Permanently deletes")
		w.fill("To confirm, type “"+bucket+"”", bucket)
		w.click("Delete")
		w.see("Deleted 4 versions.")
		w.run(`document.querySelector('dialog[open]').close()`, nil)
		w.visit("#/b/" + bucket)
		w.see("This folder is empty")
	})
	if _, err := c.DeleteBucket(t.Context(), &s3.DeleteBucketInput{Bucket: &bucket}); err != nil {
		t.Errorf("the bucket is not empty: %v", err)
	}
}

// visitLink opens a share link as somebody without keys: a page without scripts, and the file.
func visitLink(t *testing.T, w *person, link, want string) {
	t.Helper()
	if resp, text := visitURL(t, link+"?as=save"); resp.StatusCode != http.StatusOK || text != want || !strings.HasPrefix(resp.Header.Get("Content-Disposition"), "attachment") {
		t.Errorf("%s: %s %q", link, resp.Status, text)
	}
	var width int
	if err := w.run(`innerWidth`, &width); err != nil {
		t.Fatal(err)
	}
	v := &person{tab: w.chrome.tab(width, 740)}
	v.open(link)
	v.see("Harbour.txt")
	v.see(fmt.Sprint(len(want), " B"))
	v.see("This link expires on")
	v.checkPage("a visitor")
	v.checkKeyboard("a visitor")
	v.fits("a visitor")
	v.do("Page.close", nil)
}

func visitURL(t *testing.T, at string) (*http.Response, string) {
	t.Helper()
	resp, err := http.Get(at)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp, string(text)
}
