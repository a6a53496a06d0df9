package steps

import (
	"fmt"
	"strconv"
	"time"
)

// Change is a set of files that are to be checked.
type Change struct {
	Files  []string // relative to the root of the repository. They include deleted ones
	Source string   // where they come from, as in "differ from origin/main"
}

// pushSpan is how long before its last commit the work of a push is assumed to have begun. A fresh clone does not
// record which commits are new.
const pushSpan = 6 * time.Hour

// FindChange returns the files that differ from the base, whether they are committed or not. The default is origin/main,
// or HEAD without an origin. If nothing differs from the default, the change consists of the latest commits.
func FindChange(base string) (Change, error) {
	if base != "" {
		return changeSince(base)
	}
	base = "origin/main"
	if _, err := git("rev-parse", "--verify", base); err != nil {
		base = "HEAD"
	}
	change, err := changeSince(base)
	if err != nil || len(change.Files) > 0 {
		return change, err
	}
	return latestCommits()
}

func changeSince(base string) (Change, error) {
	files, err := git("diff", "-z", "--name-only", "--no-renames", "--merge-base", base, "--")
	if err != nil {
		return Change{}, fmt.Errorf("cannot compare the files with %s: %w; name a commit of this clone in CI_BASE", base, err)
	}
	untracked, err := git("ls-files", "-z", "--others", "--exclude-standard")
	return Change{Files: append(files, untracked...), Source: "differ from " + base}, err
}

func latestCommits() (Change, error) {
	last, err := git("log", "-1", "--format=%ct")
	if err != nil {
		return Change{}, err
	}
	seconds, err := strconv.ParseInt(last[0], 10, 64)
	if err != nil {
		return Change{}, err
	}
	begin := time.Unix(seconds, 0).Add(-pushSpan).Format(time.RFC3339)
	before, err := git("log", "-1", "--first-parent", "--format=%h", "--before="+begin)
	if err != nil {
		return Change{}, err
	}
	if len(before) == 0 {
		return Change{Source: "count as changed, because the clone has no older commit. CI_BASE names the base"}, nil
	}
	change, err := changeSince(before[0])
	change.Source += fmt.Sprintf(", the last commit that is over %.0f hours older than HEAD", pushSpan.Hours())
	return change, err
}

// ChangeOf returns a change of all files in these paths.
func ChangeOf(paths []string) (Change, error) {
	change := Change{Source: "were named"}
	for _, name := range paths {
		files, err := git("ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", name)
		if err != nil || len(files) == 0 {
			return Change{}, fmt.Errorf("the repository has no files in %s: name a path below its root, such as server/lifecycle", name)
		}
		change.Files = append(change.Files, files...)
	}
	return change, nil
}
