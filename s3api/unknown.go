package s3api

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"sync"
)

// Clients gain headers, parameters and elements faster than installed servers are upgraded. So cairn ignores a name
// that it does not know, unless a success would then be untrue.

// isUnsafeToIgnore reports whether an unknown name belongs to a family that must not be ignored. A stem can occur
// anywhere, however the name separates its words. Short stems are also part of harmless words such as "block", so their
// hyphens require the start or end of a word.
func isUnsafeToIgnore(name string) bool {
	words := appendWords(make([]byte, 0, 128), name)
	joined := slices.DeleteFunc(append(make([]byte, 0, 128), words...), func(c byte) bool { return c == '-' })
	for _, stem := range [...]string{
		// The data would have another key, or none.
		"encrypt", "cipher", "customerkey", "-sse", "-kms",
		// An object that seems protected could be deleted.
		"objectlock", "legalhold", "retention", "immutab", "-lock", "-retain", "-hold-", "-worm-",
		// The data would only seem verified.
		"checksum", "contentsha", "digest", "contenthash", "xxhash", "contentmd5", "-hash-", "-md5", "-crc", "-sha1", "-sha2", "-sha3", "-sha5", "-blake",
		// Access would differ.
		"ownership", "publicaccess", "publicread", "accesscontrol", "-acl", "-grant", "-amz-access-", "objectaccess",
		"permission", "readonly", "-amz-public-", "-amz-private-",
		// A change would be unconditional.
		"condition", "ifmatch", "ifnonematch", "modifiedsince", "overwrite", "createonly", "-if-", "-unless-", "-expected",
		// The object would be replaced by the wrong bytes.
		"writeoffset", "copysource", "-append", "-rename",
	} {
		if bytes.Contains(words, []byte(stem)) || bytes.Contains(joined, []byte(stem)) {
			return true
		}
	}
	return false
}

// appendWords appends a name in lower case, with a hyphen before and after each word.
func appendWords(words []byte, name string) []byte {
	words = append(words, '-')
	for i := range len(name) {
		c := name[i]
		switch {
		case 'A' <= c && c <= 'Z':
			if i > 0 && 'a' <= name[i-1] && name[i-1] <= 'z' {
				words = append(words, '-')
			}
			c += 'a' - 'A'
		case c == '_' || c == '.':
			c = '-'
		}
		words = append(words, c)
	}
	return append(words, '-')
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
