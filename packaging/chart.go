package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
)

// chart packages the Helm chart with this version. Unlike helm package, it always gives the same bytes.
func chart(b build, work, dir string) error {
	source := filepath.Join(b.tree, "packaging", "helm")
	text, err := os.ReadFile(filepath.Join(source, "cairn", "Chart.yaml"))
	if err != nil {
		return err
	}
	for key, value := range map[string]string{"version": b.version, "appVersion": b.tag()} {
		text = regexp.MustCompile("(?m)^"+key+": .*").ReplaceAllLiteral(text, []byte(key+": "+strconv.Quote(value)))
	}
	metadata := file{"cairn/Chart.yaml", filepath.Join(work, "Chart.yaml"), 0o644}
	if err := os.WriteFile(metadata.from, text, metadata.mode); err != nil {
		return err
	}
	files := []file{metadata}
	err = fs.WalkDir(os.DirFS(source), "cairn", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && path != metadata.path {
			files = append(files, file{path, filepath.Join(source, path), 0o644})
		}
		return err
	})
	if err != nil {
		return err
	}
	return b.writeArchive(filepath.Join(dir, "cairn-"+b.version+".tgz"), files)
}
