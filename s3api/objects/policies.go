package objects

import (
	"bytes"
	"encoding/json"
	"strings"

	"cairn/s3api/auth/policy"
)

// PolicySetting is the setting with the bucket's policy, in the format of KeptPolicy.
const PolicySetting = "policy"

// KeptPolicy returns a bucket's policy in its stored format. This is the original document, followed by a NUL, which
// JSON never contains, and the unique IDs of the users and roles that the document names. ids contains these IDs by
// ARN.
func KeptPolicy(doc []byte, ids map[string]string) ([]byte, error) {
	if len(ids) == 0 {
		return bytes.Clone(doc), nil
	}
	list, err := json.Marshal(ids)
	if err != nil {
		return nil, err
	}
	return append(append(bytes.Clone(doc), 0), list...), nil
}

// PolicyParts splits the result of KeptPolicy into the document, without a byte order mark, and the IDs. It returns no
// IDs if their list is damaged.
func PolicyParts(kept []byte) (doc string, ids map[string]string) {
	text, list, _ := bytes.Cut(kept, []byte{0})
	if json.Unmarshal(list, &ids) != nil {
		ids = nil
	}
	return strings.TrimPrefix(string(text), "\ufeff"), ids
}

// compilePolicy compiles a stored policy. If it cannot be read, the result denies everything.
func compilePolicy(bucket string, kept []byte) *policy.Policy {
	doc, list, named := bytes.Cut(kept, []byte{0})
	of := policy.Bucket{Name: bucket, Principal: func(string) bool { return true }} // deleted principals send no requests
	if named && json.Unmarshal(list, &of.IDs) != nil {
		return policy.Broken()
	}
	p, err := policy.Parse(doc, of)
	if err != nil {
		return policy.Broken()
	}
	return p
}
