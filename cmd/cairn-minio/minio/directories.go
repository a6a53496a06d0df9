package minio

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// drivesMax is the number of drives that one cairn process accepts.
const drivesMax = 256

// directories returns the absolute paths of the directories that the command or the variables name.
func (p *plan) directories(words []string) (dirs []string, err error) {
	if len(words) == 0 {
		words = strings.Fields(p.vars.get("MINIO_VOLUMES", "MINIO_DATA_DIR"))
	}
	if p.vars.get("MINIO_DISTRIBUTED_NODES") != "" {
		return nil, severalNodesError("MINIO_DISTRIBUTED_NODES")
	}
	if len(words) == 0 {
		words = []string{p.defaultDirectory()}
	}
	for _, word := range words {
		if strings.Contains(word, "://") {
			return nil, severalNodesError(word)
		}
		if dirs, err = expand(dirs, word); err != nil {
			return nil, err
		}
	}
	for i := range dirs {
		if dirs[i], err = filepath.Abs(dirs[i]); err != nil {
			return nil, err
		}
	}
	return dirs, nil
}

// defaultDirectory returns Bitnami's directory if a volume is mounted for it. The image itself has no /bitnami.
func (p *plan) defaultDirectory() string {
	if exists(filepath.Join(p.vars.root, "bitnami")) {
		return filepath.Join(p.vars.root, "bitnami", "minio", "data")
	}
	return filepath.Join(p.vars.root, "data")
}

func severalNodesError(source string) error {
	return fmt.Errorf("%s describes a cluster, but this image runs a single node. Name only local directories, as in server /data, "+
		"or create a cluster with the image cairn (docs/start/cluster.md)", source)
}

// expand appends the directories of a pattern such as /data{1...4} or /mnt/disk{01...12}.
func expand(dirs []string, pattern string) ([]string, error) {
	m := regexp.MustCompile(`^([^{}]*)\{(\d{1,6})\.\.\.(\d{1,6})\}(.*)$`).FindStringSubmatch(pattern)
	if m == nil {
		if pattern == "" || strings.ContainsAny(pattern, "{}") {
			return nil, fmt.Errorf("invalid directory %q: write a path such as /data, or a range with three dots such as /data{1...4}", pattern)
		}
		if len(dirs) == drivesMax {
			return nil, fmt.Errorf("too many directories: one node has at most %d", drivesMax)
		}
		return append(dirs, pattern), nil
	}
	first, _ := strconv.Atoi(m[2]) // digits only
	last, _ := strconv.Atoi(m[3])
	if first > last {
		return nil, fmt.Errorf("invalid range in %q: write the smaller number first", pattern)
	}
	for n := first; n <= last; n++ {
		var err error
		if dirs, err = expand(dirs, fmt.Sprintf("%s%0*d%s", m[1], len(m[2]), n, m[4])); err != nil {
			return nil, err
		}
	}
	return dirs, nil
}
