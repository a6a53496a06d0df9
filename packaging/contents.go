package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// file is one file of an archive or package: its path there, and its source.
type file struct {
	path, from string
	mode       fs.FileMode
}

// shared returns the manual pages and completions, below a directory like /usr/share.
func (b build) shared() (files []file, err error) {
	err = filepath.WalkDir(b.extras, func(from string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		rel, err := filepath.Rel(b.extras, from)
		files = append(files, file{filepath.ToSlash(rel), from, 0o644})
		return err
	})
	return files, err
}

// packaged returns the path of a packaged file in the commit that is released.
func (b build) packaged(name string) string { return filepath.Join(b.tree, "packaging", "files", name) }

// manual returns the pages and pictures of the manual, below docs/, where messages refer to them.
func (b build) manual() (files []file, err error) {
	err = fs.WalkDir(os.DirFS(b.tree), "docs", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files = append(files, file{name, filepath.Join(b.tree, name), 0o644})
		}
		return err
	})
	return files, err
}

// archive creates the .tar.gz: for systems without a package, and for people who want just the binary.
func archive(b build, dir string) error {
	name := "cairn-" + b.version + "-" + b.goos + "-" + b.goarch
	files := []file{
		{filepath.Base(b.binary), b.binary, 0o755},
		{"LICENSE", filepath.Join(b.tree, "LICENSE"), 0o644},
		{"CHANGELOG.md", filepath.Join(b.tree, "CHANGELOG.md"), 0o644},
		{"install.md", filepath.Join(b.tree, "docs", "start", "install.md"), 0o644},
	}
	manual, err := b.manual()
	if err != nil {
		return err
	}
	files = append(files, manual...)
	if b.goos != "windows" {
		shared, err := b.shared()
		if err != nil {
			return err
		}
		for _, f := range shared {
			files = append(files, file{"share/" + f.path, f.from, f.mode})
		}
	}
	if b.goos == "linux" {
		files = append(files, file{"systemd/cairn.service", b.packaged("cairn.service"), 0o644}, file{"systemd/cairn.yaml", b.packaged("cairn.yaml"), 0o640})
	}
	for i := range files {
		files[i].path = path.Join(name, files[i].path)
	}
	return b.writeArchive(filepath.Join(dir, name+".tar.gz"), files)
}

// writeArchive writes the files as a compressed tar archive.
func (b build) writeArchive(to string, files []file) error {
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	if err := errors.Join(b.tar(z, files), z.Close()); err != nil {
		return err
	}
	return os.WriteFile(to, out.Bytes(), 0o644)
}

// tar writes the files with root as their owner and the time of the commit. A path that ends with a slash is a
// directory of user 65532, which the image runs as.
func (b build) tar(w interface{ Write([]byte) (int, error) }, files []file) error {
	t := tar.NewWriter(w)
	for _, f := range files {
		header := &tar.Header{Name: f.path, Mode: int64(f.mode.Perm()), ModTime: b.time, Format: tar.FormatUSTAR}
		if f.mode&os.ModeSticky != 0 {
			header.Mode |= 0o1000
		}
		var data []byte
		if strings.HasSuffix(f.path, "/") {
			header.Typeflag, header.Uid, header.Gid = tar.TypeDir, nobody, nobody
		} else {
			var err error
			if data, err = os.ReadFile(f.from); err != nil {
				return err
			}
			header.Typeflag, header.Size = tar.TypeReg, int64(len(data))
		}
		if err := t.WriteHeader(header); err != nil {
			return err
		}
		if _, err := t.Write(data); err != nil {
			return err
		}
	}
	return t.Close()
}
