package s3api

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
)

// Clients gain headers, parameters and elements faster than installed servers are upgraded. So cairn ignores a name
// that it does not know, unless a success would then be untrue.

// asksForGuarantee reports whether an unknown name belongs to a family that must not be ignored. The words of the name
// are separated by hyphens, or begin with capitals.
func asksForGuarantee(name string) bool {
	words := append(make([]byte, 0, 128), '-')
	for i := range len(name) {
		c := name[i]
		if 'A' <= c && c <= 'Z' {
			if i > 0 && 'a' <= name[i-1] && name[i-1] <= 'z' {
				words = append(words, '-')
			}
			c += 'a' - 'A'
		}
		words = append(words, c)
	}
	words = append(words, '-')
	for _, family := range [...]string{
		"-encrypt", "-sse-", "-kms-", // the data would have another key, or none
		"-lock-", "-retention-", "-retain-", "-hold-", // an object that seems protected could be deleted
		"-checksum", "-content-sha", "-content-crc", "-content-md5-", "-content-digest-", // the data would only seem verified
		"-acl-", "-grant-", "-grants-", "-ownership-", "-amz-access-", "-public-access-", // access would differ
		"-if-", "-expected-", "-condition", "-precondition", // a change would be unconditional
		"-write-offset-", "-append-", "-rename-", "-copy-source", // the object would be replaced by the wrong bytes
	} {
		if bytes.Contains(words, []byte(family)) {
			return true
		}
	}
	return false
}

// Limits of an ignoredNames. Clients choose the names.
const (
	ignoredNamesMax     = 50
	ignoredNameBytesMax = 100
)

// ignoredNames logs the ignored names of one kind, each once. It never sees values, which can be secrets.
type ignoredNames struct {
	mu   sync.Mutex
	seen map[string]bool
}

func (n *ignoredNames) log(logger *slog.Logger, kind, name, operation string) {
	name = name[:min(len(name), ignoredNameBytesMax)]
	count := n.add(name)
	if count == 0 {
		return
	}
	logger.Info("part of S3 request ignored", "kind", kind, "name", strings.ToLower(name), "operation", operation)
	if count == ignoredNamesMax {
		logger.Info("further ignored names not logged", "kind", kind, "limit", ignoredNamesMax)
	}
}

// add returns the number of names with this one, or 0 if it is not new or there is no room.
func (n *ignoredNames) add(name string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.seen[name] || len(n.seen) == ignoredNamesMax {
		return 0
	}
	if n.seen == nil {
		n.seen = map[string]bool{}
	}
	n.seen[strings.Clone(name)] = true
	return len(n.seen)
}
