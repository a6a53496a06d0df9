package status

import (
	"cmp"
	"fmt"
	"strings"
)

// SetAside is a directory with metadata that cairn no longer uses, and keeps until an operator frees it.
type SetAside struct {
	Node    string `json:"node,omitempty"` // absent in a single-node store
	Path    string `json:"path"`
	Reason  string `json:"reason"` // "corrupt", "restore", "outdated", "spare", "replaced" or "unused"
	Bytes   int64  `json:"bytes"`
	Command string `json:"command"` // that frees it
}

// FreeCommand returns the command that frees a directory that was set aside. node is empty in a single-node store.
func FreeCommand(node, path string) string {
	if node != "" {
		path = node + ":" + path
	}
	if strings.ContainsAny(path, " \t\n'\"\\$`&|;<>()[]{}*?!#~") {
		path = "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
	}
	return "cairn aside delete " + path
}

// asidePrintedMax is the maximum number of directories that the summary lists.
const asidePrintedMax = 5

// printSetAside writes the first directories that were set aside, or all of them.
func (s *Status) printSetAside(line func(what, format string, args ...any), all bool) {
	for i, a := range s.SetAside {
		if i == asidePrintedMax && !all {
			line("set aside", "and %d more; 'cairn status --all' lists them", len(s.SetAside)-i)
			return
		}
		line("set aside", "%s", a.text())
	}
}

func (a *SetAside) text() string {
	what := map[string]string{
		"corrupt":  "corrupt metadata",
		"restore":  "metadata from before a restore",
		"outdated": "outdated metadata",
		"spare":    "spare metadata",
		"replaced": "files from before a drive was replaced",
		"unused":   "files of an unused store",
	}[a.Reason]
	return fmt.Sprintf("%s of %s; to delete: %s", Bytes(a.Bytes), cmp.Or(what, "metadata"), a.Command)
}
