package status

import "strings"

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
