//go:build integration

package integration

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"cairn/server/config"
	"cairn/test/testkit"
)

// setup is a single-node store as the binary, the package or an image creates it. Its paths are those that users see.
// A test puts them below a directory of its own, because the command line needs the real file system.
type setup struct {
	name    string
	disks   []string // mount points; the first one has the data directory
	dataDir string
	dirs    []string // exist before the first start
	drives  []string // configured at the first start
	added   string   // a drive that the operator configures after the first start, or ""
	compat  string
}

// shippedSetups reads the setups from the files and programs that create them.
func shippedSetups(t *testing.T) []*setup {
	find := func(file, pattern string) string {
		text, err := os.ReadFile(testkit.RepoPath(file))
		testkit.Must(t, err)
		found := regexp.MustCompile(pattern).FindSubmatch(text)
		if found == nil {
			t.Fatalf("%s has nothing like %s", file, pattern)
		}
		return string(found[1])
	}
	const packageFile = "packaging/files/cairn.yaml"
	packageDir, disk := find(packageFile, `(?m)^data-dir: (\S+)`), find(packageFile, `\{path: ([^,}]+)`)
	volume, imageDir := find("Dockerfile", `(?m)^VOLUME (\S+)`), find("Dockerfile", `CAIRN_DATA_DIR=(\S+)`)
	return []*setup{
		{name: "cairn server", disks: []string{"/home"}, dataDir: filepath.Join("/home", config.Default().DataDir)},
		{name: "package with an added disk", disks: []string{"/var", filepath.Dir(disk)}, dataDir: packageDir, added: disk},
		{name: "image with one volume", disks: []string{volume}, dataDir: imageDir},
		{name: "image with two volumes", disks: []string{volume, "/second"}, dataDir: imageDir, added: "/second"},
		minioSetup(t, "cairn-minio with one volume", volume, volume),
		minioSetup(t, "cairn-minio with two volumes", volume+"{1...2}", volume+"1", volume+"2"),
	}
}

// minioVariable makes the test binary act as the command minio of the image cairn-minio.
const minioVariable = "RUN_AS_MINIO"

// minioSetup runs "minio server PATTERN" with a cairn that only prints its settings.
func minioSetup(t *testing.T, name, pattern string, volumes ...string) *setup {
	root, bin := t.TempDir(), t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(bin, "cairn"), []byte("#!/bin/sh\nexec env\n"), 0o700))
	self, err := os.Executable()
	testkit.Must(t, err)
	minio := exec.CommandContext(t.Context(), self, "server", root+pattern)
	minio.Env = []string{minioVariable + "=1", "PATH=" + bin + ":" + os.Getenv("PATH"), "HOME=" + bin, "MINIO_BROWSER=off"}
	out, err := minio.Output()
	testkit.Must(t, err)
	settings := map[string]string{}
	for line := range strings.Lines(strings.ReplaceAll(string(out), root, "")) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		settings[key] = value
	}
	s := &setup{name: name, disks: volumes, dataDir: settings["CAIRN_DATA_DIR"], compat: settings["CAIRN_COMPAT"]}
	for _, drive := range regexp.MustCompile(`path=([^,;]+)`).FindAllStringSubmatch(settings["CAIRN_DRIVES"], -1) {
		s.drives = append(s.drives, drive[1])
	}
	testkit.Must(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		s.dirs = append(s.dirs, strings.TrimPrefix(path, root))
		return err
	}))
	return s
}

// shippedLayouts returns the setups with one disk and those with two. The latter appear once for each disk that can fail.
func shippedLayouts(t *testing.T) (oneDisk, twoDisks []hardware) {
	for _, s := range shippedSetups(t) {
		if len(s.disks) == 1 {
			oneDisk = append(oneDisk, hardware{name: s.name, setup: s})
			continue
		}
		for i, which := range []string{"first", "second"} {
			twoDisks = append(twoDisks, hardware{name: s.name + " " + which, setup: s, failing: i})
		}
	}
	return oneDisk, twoDisks
}

// install gives a machine the disks and the first configuration of a shipped setup.
func (s *faultyStore) install(m *machine, disks *mounts) {
	setup := s.layout.setup
	root, err := os.MkdirTemp("", "") // shorter than the names of t.TempDir, because warnings contain it
	m.must(err)
	m.Cleanup(func() { m.must(os.RemoveAll(root)) })
	s.root, m.dir, disks.points = root, root+setup.dataDir, nil
	for _, point := range setup.disks {
		disks.points = append(disks.points, root+point)
	}
	disks.failing = disks.points[s.layout.failing]
	for _, dir := range slices.Concat(setup.disks, setup.dirs) {
		m.must(m.fs.MkdirAll(root+dir, 0o755))
	}
	m.setting("data-dir", m.dir)
	m.setting("compat", setup.compat)
	m.setting("drives", s.driveList(setup.drives...))
}

// addDisk configures the drive that the operator adds to a setup, as docs/start/install.md describes it.
func (s *faultyStore) addDisk() {
	if setup := s.layout.setup; setup != nil && setup.added != "" {
		s.halt()
		s.must(s.fs.MkdirAll(s.root+setup.added, 0o755))
		s.setting("drives", s.driveList(setup.added))
		s.start()
		s.until("the added disk is in use", func() bool { return s.status().Protection.Drives == 1 })
	}
}

// driveList returns the value of the setting drives, or "" for none.
func (s *faultyStore) driveList(dirs ...string) string {
	if len(dirs) == 0 {
		return ""
	}
	var drives []string
	for _, dir := range dirs {
		drives = append(drives, fmt.Sprintf("{path: %s%s, zone: a}", s.root, dir))
	}
	return "[" + strings.Join(drives, ", ") + "]"
}
