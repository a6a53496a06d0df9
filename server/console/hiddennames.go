package console

import (
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"slices"

	"cairn/s3api/client"
	"cairn/server/console/links"
	"cairn/server/status"
	"cairn/storage/codec/seal"
)

// omitUnshared removes the files that the visitor cannot open from a page, and the folders that are denied.
func (v *visit) omitUnshared(page *client.Page) error {
	if v.c.cfg.Rights == nil {
		return nil
	}
	questions := make([]PermissionQuery, len(page.Entries))
	for i := range page.Entries {
		e := &page.Entries[i]
		questions[i] = PermissionQuery{Action: "s3:GetObject", Bucket: v.link.Bucket, Key: e.Key, UnlessDenied: e.Folder}
	}
	by := v.c.caller(v.r, v.as)
	by.UserAgent = v.as.agent
	allowed, err := v.c.cfg.Rights.Allowed(v.r.Context(), by, questions)
	shared := page.Entries[:0]
	for i, ok := range allowed {
		if ok {
			shared = append(shared, page.Entries[i])
		}
	}
	page.Entries = shared
	return err
}

const positionPurpose = "position in a shared folder"

// positionKey encrypts the positions in the folder of a link. S3's tokens contain a name, which may have been omitted.
func (v *visit) positionKey() (seal.Key, error) {
	secret, err := v.c.cfg.People.Proof(v.r.Context(), Ticket{AccessKey: "link " + v.link.ID})
	return sha256.Sum256([]byte(secret)), err
}

func sealPosition(key *seal.Key, token string) string {
	return base64.RawURLEncoding.EncodeToString(key.Seal([]byte(token), positionPurpose))
}

// openPosition reverses sealPosition. Any other text is the start of the folder.
func openPosition(key *seal.Key, text string) string {
	sealed, _ := base64.RawURLEncoding.DecodeString(text)
	token, _ := key.Open(sealed, positionPurpose)
	return string(token)
}

// hideLinkedNames returns links without the keys in those of other users, if the caller is denied their listing.
func (c *console) hideLinkedNames(r *http.Request, p *Person, all []links.Link) ([]links.Link, error) {
	all = slices.Clone(all)
	questions := make([]PermissionQuery, len(all))
	for i := range all {
		questions[i] = PermissionQuery{Action: "s3:ListBucket", Bucket: all[i].Bucket, Prefix: all[i].Key, UnlessDenied: true}
	}
	allowed, err := c.cfg.Rights.Allowed(r.Context(), c.caller(r, p), questions)
	for i, ok := range allowed {
		if !ok && all[i].By != p.ARN {
			all[i].Key = status.HiddenName
		}
	}
	return all, err
}
