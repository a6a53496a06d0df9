package main

import (
	"cmp"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
)

// release is the version of this source tree. Raise it with the first change after a release, and begin its section in
// CHANGELOG.md.
const release = "v0.8.0"

// version overrides release and the commit's tag: -ldflags "-X main.version=v1.2.3".
var version string

// fullVersion is what cairn version prints after the program's name. Packages are named by its first word.
func fullVersion() string {
	info, _ := debug.ReadBuildInfo()
	return describeBuild(cmp.Or(info, &debug.BuildInfo{}))
}

func describeBuild(info *debug.BuildInfo) string {
	// For a commit without a tag, Go makes up a version from the previous tag, the time and the commit.
	tag := info.Main.Version
	if regexp.MustCompile(`^\(devel\)$|\d{14}-[0-9a-f]{12}`).MatchString(tag) {
		tag = ""
	}
	var commit, dirty string
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			commit = fmt.Sprintf(", commit %.12s", s.Value)
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = "+dirty"
		}
	}
	return fmt.Sprintf("%s (%s, %s/%s%s)", cmp.Or(version, tag, release), runtime.Version(), runtime.GOOS, runtime.GOARCH, commit+dirty)
}
