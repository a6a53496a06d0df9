package main

import (
	"archive/tar"
	"bytes"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// TestImageIsTheDockerfiles: whoever builds the image from a clone gets one that runs like the release's.
func TestImageIsTheDockerfiles(t *testing.T) {
	text, err := os.ReadFile("../Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	_, final, _ := strings.Cut(string(text), "FROM scratch AS cairn\n")
	final, _, _ = strings.Cut(final, "\nFROM ")
	if !strings.HasSuffix(string(text), "\nFROM cairn\n") {
		t.Error("the normal image is not the default target")
	}
	list := func(v any) string {
		b, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return strings.ReplaceAll(string(b), ",", ", ")
	}
	c := imageConfig()
	var ports []string
	for port := range c.ExposedPorts {
		ports = append(ports, strings.TrimSuffix(port, "/tcp"))
	}
	slices.Sort(ports)
	h := c.Healthcheck
	var got []string
	for line := range strings.Lines(final) {
		if word, _, _ := strings.Cut(line, " "); !slices.Contains([]string{"COPY", "#", "\n"}, word) {
			got = append(got, strings.TrimSpace(line))
		}
	}
	want := []string{
		"USER " + c.User, "ENV " + strings.Join(c.Env, " "), "VOLUME /data", "EXPOSE " + strings.Join(ports, " "),
		fmt.Sprintf("HEALTHCHECK --interval=%s --timeout=%s --start-period=%s --retries=%d CMD %s", h.Interval, h.Timeout, h.StartPeriod, h.Retries, list(h.Test[1:])),
		"STOPSIGNAL " + c.StopSignal, "ENTRYPOINT " + list(c.Entrypoint), "CMD " + list(c.Cmd),
	}
	if !slices.Equal(got, want) {
		t.Errorf("the Dockerfile says\n%s\nand imageConfig\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	for _, step := range []string{
		"mkdir -m 777 /out/dirs/data /out/dirs/tokens", "mkdir -m 1777 /out/dirs/tmp", " /out/dirs/ /\n", " /etc/ssl/certs/ca-certificates.crt\n",
	} {
		if !strings.Contains(string(text), step) {
			t.Errorf("the Dockerfile lacks %q", step)
		}
	}
}

func TestAnyUserCanWriteToTheDirectoriesOfTheImage(t *testing.T) {
	dir := t.TempDir()
	b := build{goarch: "amd64", version: "1.2.3", time: time.Unix(1e9, 0), binary: filepath.Join(dir, "cairn")}
	if err := os.WriteFile(b.binary, []byte("binary"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := image(b, dir); err != nil {
		t.Fatal(err)
	}
	img, err := tarball.ImageFromPath(filepath.Join(dir, "cairn-1.2.3-image-amd64.tar"), nil)
	if err != nil {
		t.Fatal(err)
	}
	files := mutate.Extract(img)
	defer files.Close()
	modes, in := map[string]int64{}, tar.NewReader(files)
	for h, err := in.Next(); err == nil; h, err = in.Next() {
		modes[strings.TrimSuffix(h.Name, "/")] = h.Mode
	}
	for name, want := range map[string]int64{"data": 0o777, "tokens": 0o777, "tmp": 0o1777} {
		if modes[name] != want {
			t.Errorf("/%s has the mode %o, want %o", name, modes[name], want)
		}
	}
}

// TestImageTwice: the same binary gives the same bytes, however often it is packed.
func TestImageTwice(t *testing.T) {
	b := build{goarch: "amd64", version: "1.2.3", time: time.Unix(1e9, 0), binary: filepath.Join(t.TempDir(), "cairn")}
	if err := os.WriteFile(b.binary, []byte("binary"), 0o755); err != nil {
		t.Fatal(err)
	}
	var first []byte
	for range 20 {
		dir := t.TempDir()
		if err := image(b, dir); err != nil {
			t.Fatal(err)
		}
		data, err := os.ReadFile(filepath.Join(dir, "cairn-1.2.3-image-amd64.tar"))
		if err != nil {
			t.Fatal(err)
		}
		if first == nil {
			first = data
		} else if !bytes.Equal(first, data) {
			t.Fatal("an image packed again has other bytes")
		}
	}
}

// TestImageHasRoots: events reach public destinations by TLS from the image, too.
func TestImageHasRoots(t *testing.T) {
	dir := t.TempDir()
	b := build{goarch: "amd64", version: "1.2.3", time: time.Unix(1e9, 0), binary: filepath.Join(dir, "cairn")}
	if err := os.WriteFile(b.binary, []byte("binary"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := image(b, dir); err != nil {
		t.Fatal(err)
	}
	img, err := tarball.ImageFromPath(filepath.Join(dir, "cairn-1.2.3-image-amd64.tar"), nil)
	if err != nil {
		t.Fatal(err)
	}
	files := mutate.Extract(img)
	defer files.Close()
	for in := tar.NewReader(files); ; {
		h, err := in.Next()
		if err != nil {
			t.Fatalf("the image has no file of roots: %v", err)
		}
		if h.Name == "etc/ssl/certs/ca-certificates.crt" {
			if got, err := io.ReadAll(in); err != nil || !bytes.Equal(got, certificates()) {
				t.Errorf("%d bytes of roots, %v", len(got), err)
			}
			return
		}
	}
}

func TestCertificates(t *testing.T) {
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(certificates()) || strings.Count(string(certificates()), "BEGIN") < 100 {
		t.Error("the image has hardly any roots")
	}
}
