package main

import (
	"bytes"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// nobody is the user that the image runs as.
const nobody = 65532

// image creates an archive for docker load and podman load: the Dockerfile's image, from the release's binary.
func image(b build, dir string) error {
	roots := filepath.Join(filepath.Dir(b.binary), "ca-certificates.crt")
	if err := os.WriteFile(roots, certificates(), 0o644); err != nil {
		return err
	}
	var layer bytes.Buffer
	err := b.tar(&layer, []file{
		{"cairn", b.binary, 0o755},
		{"etc/ssl/certs/ca-certificates.crt", roots, 0o644},
		// docker run --user can name any user.
		{path: "data/", mode: 0o777}, {path: "tokens/", mode: 0o777}, {path: "tmp/", mode: 0o777 | os.ModeSticky},
	})
	if err != nil {
		return err
	}
	l, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(layer.Bytes())), nil }, tarball.WithCompressedCaching)
	if err != nil {
		return err
	}
	img, err := mutate.Append(empty.Image, mutate.Addendum{Layer: l, History: v1.History{Created: v1.Time{Time: b.time}, CreatedBy: "make dist"}})
	if err != nil {
		return err
	}
	config, err := img.ConfigFile()
	if err != nil {
		return err
	}
	config = config.DeepCopy()
	config.Architecture, config.OS, config.Created, config.Config = b.goarch, "linux", v1.Time{Time: b.time}, imageConfig()
	config.Config.Labels = map[string]string{"org.opencontainers.image.version": b.version, "org.opencontainers.image.licenses": "Apache-2.0"}
	if img, err = mutate.ConfigFile(img, config); err != nil {
		return err
	}
	return b.imageArchive(img, filepath.Join(dir, "cairn-"+b.version+"-image-"+b.goarch+".tar"))
}

// imageRepository is the name in the chart and the manifests. set-address.sh changes it.
const imageRepository = "cairn"

// imageArchive writes the image with its names. The library that made the image would write them in a random order each
// time.
func (b build) imageArchive(img v1.Image, path string) error {
	refs := map[name.Reference]v1.Image{}
	for _, tag := range []string{"cairn:latest", "cairn:" + b.tag(), imageRepository + ":latest", imageRepository + ":" + b.tag()} {
		ref, err := name.NewTag(tag)
		if err != nil {
			return err
		}
		refs[ref] = img
	}
	manifest, err := tarball.ComputeManifest(refs)
	if err != nil {
		return err
	}
	slices.Sort(manifest[0].RepoTags)
	names, err := json.Marshal(manifest)
	if err != nil {
		return err
	}
	config, err := img.RawConfigFile()
	if err != nil {
		return err
	}
	layers, err := img.Layers()
	if err != nil {
		return err
	}
	packed, err := layers[0].Compressed()
	if err != nil {
		return err
	}
	layer, err := io.ReadAll(packed)
	if err != nil {
		return err
	}
	var files []file
	for _, part := range []struct {
		path string
		data []byte
	}{{manifest[0].Config, config}, {manifest[0].Layers[0], layer}, {"manifest.json", names}} {
		from := filepath.Join(filepath.Dir(b.binary), "image-"+strings.TrimPrefix(part.path, "sha256:"))
		if err := os.WriteFile(from, part.data, 0o644); err != nil {
			return err
		}
		files = append(files, file{part.path, from, 0o644})
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(b.tar(f, files), f.Close())
}

// tag returns the version in a form that is valid in the name of an image.
func (b build) tag() string { return strings.ReplaceAll(b.version, "+", "-") }

// imageConfig returns the settings with which the image runs. A test compares it with the Dockerfile.
func imageConfig() v1.Config {
	return v1.Config{
		User: "65532:65532", Env: []string{"CAIRN_DATA_DIR=/data", "CAIRN_LISTEN=:9000", "CAIRN_ADMIN_LISTEN=:9001"},
		Volumes: map[string]struct{}{"/data": {}}, ExposedPorts: map[string]struct{}{"9000/tcp": {}, "9001/tcp": {}, "9002/tcp": {}},
		Healthcheck: &v1.HealthConfig{Test: []string{"CMD", "/cairn", "health"}, Interval: 5 * time.Second, Timeout: 6 * time.Second, StartPeriod: 30 * time.Second, Retries: 3},
		StopSignal:  "SIGTERM", Entrypoint: []string{"/cairn"}, Cmd: []string{"server"},
	}
}

// certificates returns Mozilla's roots, with which the server verifies public event targets. It omits roots that are
// trusted only under a condition, because a file cannot express the condition.
func certificates() []byte {
	var out bytes.Buffer
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			_ = pem.Encode(&out, &pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}) // writing to a buffer cannot fail
		}
	}
	return out.Bytes()
}
