package s3api

import (
	"encoding/base64"
	"encoding/json"

	"cairn/s3api/objects"
	"cairn/s3api/wire/routing"
)

// setFullHead sets the headers of routing.WithFullHead, if the caller wants them.
func (q *request) setFullHead(o *objects.Object) error {
	if !routing.WantsFullHead(q.r.Context()) {
		return nil
	}
	if o.ACL != nil {
		q.set(routing.HasACLHeader, "true")
	}
	pairs := map[string]string{}
	for _, kv := range o.Attributes.GetEncryption().GetContext() {
		pairs[kv.Name] = kv.Value
	}
	if len(pairs) == 0 {
		return nil
	}
	doc, err := json.Marshal(pairs)
	q.set("x-amz-server-side-encryption-context", base64.StdEncoding.EncodeToString(doc))
	return err
}
