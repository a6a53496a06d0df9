package importer

import (
	"context"
	"net/http"

	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/server/migration/settings"
	"cairn/server/replication/site"
)

// Stores leave locks and the count of tags out of their responses if the credentials may not read them. Only a request
// for the property itself shows the denial.

const whyDenied = ": repeat 'cairn import start --endpoint URL --access-key KEY --secret-key-file FILE' with the root credentials, and finish with --merge-late"

// denies reports whether the old store denies the read of a property. It returns only temporary errors.
func (src *source) denies(ctx context.Context, r versionRef, property string) (bool, error) {
	err := src.getXML(ctx, r.request(http.MethodGet, property+"="), &struct{}{})
	if isTemporary(err) && !isUnsupported(err) && !isMalformed(err) {
		return false, err
	}
	return client.HasStatus(err, http.StatusForbidden), nil
}

// hidesLocks reports whether a bucket is known to have object lock, and to deny only the reads of its locks.
func (src *source) hidesLocks(ctx context.Context, bucket string) bool {
	var doc struct{ ObjectLockEnabled string }
	if src.getXML(ctx, &site.Request{Bucket: bucket, Query: "object-lock="}, &doc) != nil || doc.ObjectLockEnabled != "Enabled" {
		return false
	}
	p, err := src.list(ctx, query{bucket: bucket, max: 1})
	if err != nil || len(p.entries) == 0 {
		return false
	}
	r := versionRef{bucket, p.entries[0].key, p.entries[0].id}
	for _, property := range []string{"retention", "legal-hold"} {
		if denied, _ := src.denies(ctx, r, property); denied { // after an error, the comparison asks again
			resp, err := src.open(ctx, r.request(http.MethodGet, ""))
			if err == nil {
				_ = resp.Body.Close() // only the status matters
			}
			return !client.HasStatus(err, http.StatusForbidden) // a version that cannot be read is not copied without its locks
		}
	}
	return false
}

// checkAccess returns a problem if a version may lack a lock or tags only because the credentials cannot read them.
// Policies can depend on the key, so it asks for the locks of each version. Tags would cost a request for every version
// of every bucket, so it asks for those of one.
func (c *comparison) checkAccess(ctx context.Context, src *source, e *entry, row *metapb.ObjectRow) (kind, why string, err error) {
	for _, p := range []struct {
		property, name string
		doubtful       bool
	}{
		{"retention", "retention", c.bucket.Lock.Enabled && row.Attributes.GetLockMode() == ""},
		{"legal-hold", "legal hold", c.bucket.Lock.Enabled && !row.Attributes.GetLegalHold()},
		{"tagging", "tags", (src.product == settings.MinIO || src.product == settings.AWS) && !c.checkedTags.Swap(true)},
	} {
		if !p.doubtful {
			continue
		}
		if denied, err := src.denies(ctx, src.refOf(c.row.Name, e.key, row), p.property); err != nil {
			return "", "", err
		} else if denied {
			return ProblemUnreadable, "the credentials cannot read its " + p.name + whyDenied, nil
		}
	}
	return "", "", nil
}
