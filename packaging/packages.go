package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm"
)

// packages creates the .deb and the .rpm.
func packages(b build, dir string) error {
	for _, format := range []string{"deb", "rpm"} {
		packager, err := nfpm.Get(format)
		if err != nil {
			return err
		}
		contents, err := b.contents(format)
		if err != nil {
			return err
		}
		// A prerelease sorts before its release.
		version, before, _ := strings.Cut(b.version, "-")
		script := func(name string) string { return b.packaged(filepath.Join(format, name)) }
		info := nfpm.WithDefaults(&nfpm.Info{
			Name: "cairn", Arch: b.goarch, Platform: "linux", Version: version, Prerelease: strings.ReplaceAll(before, "-", "."),
			Section: "net", Priority: "optional", Maintainer: "The cairn developers <cairn@localhost>", License: "Apache-2.0", MTime: b.time,
			Description: "S3-compatible object store\nObjects are erasure-coded over drives and zones, and all metadata is held by Raft.\nOne binary is a store on one disk or a node of a cluster.",
			Overridables: nfpm.Overridables{
				Contents: contents,
				Scripts:  nfpm.Scripts{PostInstall: script("postinstall"), PreRemove: script("preremove"), PostRemove: script("postremove")},
				RPM:      nfpm.RPM{BuildHost: "localhost", Summary: "S3-compatible object store"},
			},
		})
		if format == "deb" {
			info.Depends = []string{"passwd"}
			info.Recommends = []string{"ca-certificates"}
		} else {
			info.Depends = []string{"shadow-utils"}
			info.Recommends = []string{"ca-certificates"}
		}
		if err := nfpm.PrepareForPackager(info, format); err != nil {
			return err
		}
		f, err := os.Create(filepath.Join(dir, packager.ConventionalFileName(info)))
		if err != nil {
			return err
		}
		if err := errors.Join(packager.Package(info, f), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// contents returns the files of a package and their destinations.
func (b build) contents(format string) (files.Contents, error) {
	list := []file{
		{"/usr/bin/cairn", b.binary, 0o755},
		{"/usr/lib/systemd/system/cairn.service", b.packaged("cairn.service"), 0o644},
		{"/usr/share/doc/cairn/CHANGELOG.md", filepath.Join(b.tree, "CHANGELOG.md"), 0o644},
		{"/usr/share/doc/cairn/install.md", filepath.Join(b.tree, "docs", "start", "install.md"), 0o644},
		{map[string]string{"deb": "/usr/share/doc/cairn/copyright", "rpm": "/usr/share/licenses/cairn/LICENSE"}[format], filepath.Join(b.tree, "LICENSE"), 0o644},
	}
	manual, err := b.manual()
	if err != nil {
		return nil, err
	}
	for _, f := range manual {
		list = append(list, file{"/usr/share/doc/cairn/" + f.path, f.from, f.mode})
	}
	shared, err := b.shared()
	if err != nil {
		return nil, err
	}
	for _, f := range shared {
		if format == "rpm" { // Debian uses a different directory for the completions of packages
			f.path = strings.Replace(f.path, "zsh/vendor-completions", "zsh/site-functions", 1)
		}
		list = append(list, file{"/usr/share/" + f.path, f.from, f.mode})
	}
	contents := files.Contents{{
		// It may contain keys later, so only root and the service can read it.
		Source: b.packaged("cairn.yaml"), Destination: "/etc/cairn/cairn.yaml", Type: files.TypeConfigNoReplace, FileInfo: &files.ContentFileInfo{Mode: 0o640},
	}}
	for _, f := range list {
		contents = append(contents, &files.Content{Source: f.from, Destination: f.path, FileInfo: &files.ContentFileInfo{Mode: f.mode}})
	}
	return contents, nil
}
