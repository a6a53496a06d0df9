package iam

import (
	"crypto/rand"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Limits. Those of one entity are the same as in AWS. Those of an account are higher where that costs nothing.
const (
	UsersMax             = 1_000_000 // of an account, like the following ones
	GroupsMax            = 10_000
	RolesMax             = 10_000
	PoliciesMax          = 10_000
	ProvidersMax         = 100
	KeysMax              = 2 // of a user
	GroupsOfUserMax      = 10
	AttachedMax          = 10 // managed policies of an entity
	VersionsMax          = 5  // of a managed policy
	TagsMax              = 50
	ManagedPolicyMax     = 6144 // characters without white space, like the next one
	TrustPolicyMax       = 2048
	documentBytesMax     = 128 << 10 // including white space
	pathMax              = 512
	descriptionMax       = 1000
	policyNameMax        = 128
	sessionMin           = 3600 // seconds
	sessionMax           = 43200
	ClientIDsMax         = 100
	ThumbprintsMax       = 5
	providerURLMax       = 255
	tagKeyMax, tagValMax = 128, 256
)

// InlinePoliciesMax returns the maximum total size of an entity's inline policies, in characters without white space.
func InlinePoliciesMax(kind Kind) int {
	return map[Kind]int{KindUser: 2048, KindGroup: 5120, KindRole: 10240}[kind]
}

func (k Kind) nameMax() int {
	if k == KindGroup {
		return 128
	}
	return 64
}

// isName reports whether s contains only characters that are allowed in names.
func isName(s string) bool {
	for i := range len(s) {
		c := s[i]
		if !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.IndexByte("+=,.@_-", c) >= 0) {
			return false
		}
	}
	return s != ""
}

func checkName(what, name string, max int) error {
	if !isName(name) {
		return refuse(ValidationError, "The specified value for %s is invalid. It must contain only alphanumeric characters and/or the following: +=,.@_-", what)
	}
	if len(name) > max {
		return refuse(ValidationError, "The specified value for %s is too long: it must have length less than or equal to %d", what, max)
	}
	return nil
}

func checkPath(path string) error {
	ok := len(path) <= pathMax && strings.HasPrefix(path, "/") && strings.HasSuffix(path, "/")
	for i := range len(path) {
		ok = ok && '!' <= path[i] && path[i] <= '~'
	}
	if !ok {
		return refuse(ValidationError, "The specified value for path is invalid. It must begin and end with / and contain only alphanumeric characters and/or / characters, %d at most", pathMax)
	}
	return nil
}

func checkDescription(text string) error {
	if utf8.RuneCountInString(text) > descriptionMax || !utf8.ValidString(text) || strings.ContainsFunc(text, func(c rune) bool { return unicode.IsControl(c) && c != '\t' && c != '\n' && c != '\r' }) {
		return refuse(ValidationError, "The specified value for description is invalid. It has at most %d characters, and no control characters", descriptionMax)
	}
	return nil
}

// Tag is a tag of a user, role, policy or provider.
type Tag struct {
	Key   string `json:"k"`
	Value string `json:"v"`
}

// TagOf returns the name and the value of a tag, for policy.TagValue.
func TagOf(t Tag) (name, value string) { return t.Key, t.Value }

func isTagText(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(c rune) bool {
		return !unicode.IsLetter(c) && !unicode.IsNumber(c) && !unicode.Is(unicode.Z, c) && !strings.ContainsRune("_.:/=+-@", c)
	})
}

// tagged returns tags with others added. A tag in others replaces the one with the same key. Keys are not
// case-sensitive.
func tagged(tags, others []Tag) ([]Tag, error) {
	seen := map[string]bool{}
	for _, o := range others {
		k := strings.ToLower(o.Key)
		switch {
		case o.Key == "" || utf8.RuneCountInString(o.Key) > tagKeyMax || !isTagText(o.Key):
			return nil, refuse(ValidationError, "The tag key %q is invalid: 1 to %d letters, digits, spaces and _.:/=+-@", o.Key, tagKeyMax)
		case utf8.RuneCountInString(o.Value) > tagValMax || !isTagText(o.Value):
			return nil, refuse(ValidationError, "The value of the tag %s is invalid: up to %d letters, digits, spaces and _.:/=+-@", o.Key, tagValMax)
		case strings.HasPrefix(k, "aws:"):
			return nil, refuse(InvalidInput, "Tag keys that begin with aws: are reserved: %s", o.Key)
		case seen[k]:
			return nil, refuse(InvalidInput, "Duplicate tag keys found. Please note that Tag keys are case insensitive")
		}
		seen[k] = true
	}
	var out []Tag
	for _, t := range tags {
		if !seen[strings.ToLower(t.Key)] {
			out = append(out, t)
		}
	}
	if out = append(out, others...); len(out) > TagsMax {
		return nil, refuse(LimitExceeded, "The number of tags has reached the maximum limit: %d", TagsMax)
	}
	return out, nil
}

// untagged returns tags without those that have one of the keys.
func untagged(tags []Tag, keys []string) []Tag {
	var out []Tag
	for _, t := range tags {
		gone := false
		for _, k := range keys {
			gone = gone || strings.EqualFold(k, t.Key)
		}
		if !gone {
			out = append(out, t)
		}
	}
	return out
}

// Prefixes of IDs, by which AWS tools recognize the type.
const (
	idUser      = "AIDA"
	idGroup     = "AGPA"
	idRole      = "AROA"
	idPolicy    = "ANPA"
	idAccessKey = "AKIA"
	idBytes     = 21
	// accessKeyBytes is the length of access keys that cairn generates.
	accessKeyBytes = 20
	secretBytes    = 40
)

// draw generates a random ID of n characters with this prefix.
func draw(prefix string, n int) string {
	const digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"
	b := make([]byte, n-len(prefix))
	rand.Read(b) // never fails
	for i := range b {
		b[i] = digits[b[i]%32]
	}
	return prefix + string(b)
}

// drawSecret generates a secret access key. It has only letters and digits, so that it never needs quoting. 40
// characters out of 62 are 238 bits.
func drawSecret() string {
	const digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
	out := make([]byte, 0, secretBytes)
	for b := make([]byte, 64); len(out) < secretBytes; {
		rand.Read(b) // never fails
		for _, x := range b {
			if int(x) < 256-256%len(digits) && len(out) < secretBytes { // larger values would make the first digits more likely
				out = append(out, digits[int(x)%len(digits)])
			}
		}
	}
	return string(out)
}

// isAccessKey reports whether s can be an access key. The excluded characters separate the key from other fields in
// Authorization headers.
func isAccessKey(s string) bool {
	if len(s) < ChosenKeyMin || len(s) > ChosenKeyMax || !utf8.ValidString(s) {
		return false
	}
	return !strings.ContainsFunc(s, func(c rune) bool { return unicode.IsSpace(c) || unicode.IsControl(c) || c == ',' || c == ':' })
}
