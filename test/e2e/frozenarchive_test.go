//go:build e2e

package e2e

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"cairn/server/config"
	"cairn/test/testkit"
)

// A frozen store is an archive of files that the binary of a release has written. It contains:
//
//	manifest.json   what the release said about the store, and how to start it
//	NODE/           the data directory of each process, with its drives
//	backup/         a backup of the metadata, from format 2 on
//	repository/     in place of these two, the files of an off-site backup
//
// All keys and passwords in it were generated for it, and protect nothing else.
const (
	frozenDir      = "testdata/frozen"
	frozenManifest = "manifest.json"
	frozenBackup   = "backup"
)

// frozenKind is the shape of a frozen store, and a part of its file's name.
type frozenKind string

const (
	frozenProcess    frozenKind = "process"    // one process with six drives, which was shut down
	frozenCluster    frozenKind = "cluster"    // three nodes with two drives each, which were killed
	frozenRepository frozenKind = "repository" // only the off-site backup of a process, from format 7 on
)

func frozenFile(dir string, r release, kind frozenKind) string {
	return filepath.Join(dir, fmt.Sprintf("%s-%s.tar.zst", r.version, kind))
}

// manifest is what must be found in a frozen store.
type manifest struct {
	Nodes      []frozenNode
	OpenUpload string
	// The credentials of the user "reader", from format 2 on.
	UserAccessKey, UserSecretKey, UserPassword string
	Unencrypted                                int // versions
	Responses                                  map[string]string
	Passphrase                                 string `json:",omitempty"` // of a repository
}

// frozenNode is a process of a frozen store.
type frozenNode struct {
	Name  string
	Flags []string // without addresses and directories
	// Unapplied counts the entries of its Raft logs that its state stores lack.
	Unapplied uint64
}

// packFrozen writes an archive with the manifest, and with each directory under its key.
func packFrozen(t *testing.T, file string, m manifest, dirs map[string]string) {
	t.Helper()
	var packed bytes.Buffer
	compressor, err := zstd.NewWriter(&packed, zstd.WithEncoderLevel(zstd.SpeedBestCompression), zstd.WithWindowSize(64<<20))
	testkit.Must(t, err)
	archive := tar.NewWriter(compressor)
	// The headers have no owners and no times, which would describe only the machine.
	add := func(name string, mode fs.FileMode, content []byte) error {
		header := &tar.Header{Name: name, Mode: int64(mode.Perm()), Size: int64(len(content))}
		if mode.IsDir() {
			header.Typeflag = tar.TypeDir
		}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		_, err := archive.Write(content)
		return err
	}
	text, err := json.MarshalIndent(m, "", " ")
	testkit.Must(t, err)
	testkit.Must(t, add(frozenManifest, 0o600, text))
	for _, name := range slices.Sorted(maps.Keys(dirs)) {
		tree := os.DirFS(dirs[name])
		testkit.Must(t, fs.WalkDir(tree, ".", func(path string, entry fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			info, err := entry.Info()
			if err != nil {
				return err
			}
			var content []byte
			if !entry.IsDir() {
				if content, err = fs.ReadFile(tree, path); err != nil {
					return err
				}
			}
			return add(filepath.Join(name, path), info.Mode(), content)
		}))
	}
	testkit.Must(t, errors.Join(archive.Close(), compressor.Close()))
	testkit.Must(t, os.WriteFile(file, packed.Bytes(), 0o644))
	t.Logf("%s has %d KiB", file, packed.Len()>>10)
}

// unpackFrozen extracts an archive into an existing directory.
func unpackFrozen(t *testing.T, file, dir string) manifest {
	t.Helper()
	packed, err := os.ReadFile(file)
	if err != nil {
		t.Fatalf("%v: \"After a release\" in docs/internals/formats.md says how to freeze the stores of a release", err)
	}
	decompressor, err := zstd.NewReader(bytes.NewReader(packed))
	testkit.Must(t, err)
	defer decompressor.Close()
	archive := tar.NewReader(decompressor)
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		testkit.Must(t, err)
		path, mode := filepath.Join(dir, header.Name), header.FileInfo().Mode()
		if mode.IsDir() {
			testkit.Must(t, os.Mkdir(path, mode.Perm()))
			continue
		}
		content, err := io.ReadAll(archive)
		testkit.Must(t, err)
		testkit.Must(t, os.WriteFile(path, content, mode.Perm()))
	}
	text, err := os.ReadFile(filepath.Join(dir, frozenManifest))
	testkit.Must(t, err)
	var m manifest
	testkit.Must(t, json.Unmarshal(text, &m))
	return m
}

// thawed is a copy of a frozen store in a new directory. Its processes have the present binary and new addresses.
type thawed struct {
	*nodes
	from     release
	manifest manifest
	contents *everything
	backup   string // the directory
	console  string // the address at the first process
}

// thaw unpacks a frozen store from a directory of archives, and does not start it.
func thaw(t *testing.T, archives string, from release, kind frozenKind) *thawed {
	t.Helper()
	dir := t.TempDir()
	m := unpackFrozen(t, frozenFile(archives, from, kind), dir)
	s := &thawed{nodes: &nodes{t: t, perZone: 1}, from: from, manifest: m, backup: filepath.Join(dir, frozenBackup)}
	s.console = freePorts(t, 1)[0]
	addrs := freePorts(t, len(m.Nodes))
	for i, node := range m.Nodes {
		p := prepare(t, node.Flags...)
		p.data = filepath.Join(dir, node.Name)
		if kind == frozenCluster { // "Addresses have changed" in docs/failures/network.md
			p.args = append(p.args, "--cluster-listen", addrs[i], "--cluster-advertise", addrs[i], "--join", strings.Join(addrs, ","))
		}
		console := "off"
		if i == 0 {
			console = s.console
		}
		p.args = append(p.args, "--console-listen", console)
		root, err := config.ReadCredentials(p.data)
		testkit.Must(t, err)
		p.access, p.secret = root.AccessKey, root.SecretKey
		s.all, s.names = append(s.all, p), append(s.names, node.Name)
	}
	s.contents = &everything{
		t: t, p: s.all[0], open: m.OpenUpload, want: m.Responses, frozen: true, content: repeatingBytes,
		user: endpoint{access: m.UserAccessKey, secret: m.UserSecretKey},
	}
	return s
}
