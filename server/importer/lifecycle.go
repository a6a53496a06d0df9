package importer

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strings"

	"cairn/s3api/objects"
	"cairn/server/importer/carry"
	"cairn/server/site"
)

const (
	kindLifecycle = "lifecycle" // of carry's items
	noRules       = "none"      // in place of a hash
)

// lifecycle returns a hash of a bucket's lifecycle rules.
func (src *source) lifecycle(ctx context.Context, bucket string) (string, error) {
	var doc struct {
		Rules []struct {
			Text string `xml:",innerxml"`
		} `xml:"Rule"`
	}
	switch err := src.decode(ctx, &site.Request{Bucket: bucket, Query: "lifecycle="}, &doc); {
	case err == nil:
	case response(err) == nil && !isMalformed(err), response(err) != nil && temporary(err), hasStatus(err, http.StatusNotFound) && response(err).Code == "NoSuchBucket":
		return "", err
	case hasStatus(err, http.StatusForbidden) && src.reach(ctx, bucket) != nil: // it denies more than this request
		return "", err
	}
	if len(doc.Rules) == 0 {
		return noRules, nil
	}
	var all strings.Builder
	for _, r := range doc.Rules {
		all.WriteString(r.Text + "\n")
	}
	sum := sha256.Sum256([]byte(all.String()))
	return hex.EncodeToString(sum[:16]), nil
}

// lateRules reports whether rules with this hash were set in the old store after the bucket's last pass. An operator
// may have set them to empty that store.
func (row *bucketRow) lateRules(hash string) bool {
	return row.Lifecycle != "" && hash != noRules && hash != row.Lifecycle
}

// ownLifecycle returns the note on rules that would delete what their author did not mean.
func ownLifecycle(bucket string) carry.Item {
	return carry.Item{Kind: kindLifecycle, Name: bucket, Outcome: carry.Skipped,
		Why: "the bucket had objects in cairn before, or a client has changed its rules there: set the old store's rules yourself if you want them"}
}

// carryLifecycle gives a bucket its lifecycle rules. The notes have counted them since the start.
func (w *work) carryLifecycle(ctx context.Context, b *objects.Bucket) error {
	src, err := w.source(ctx)
	if err != nil {
		return err
	}
	row, err := get[bucketRow](ctx, w.Service, bucketPrefix+b.Name)
	if err != nil {
		return err
	}
	hash, err := src.lifecycle(ctx, b.Name)
	if bucketGone(err) {
		return nil
	} else if err != nil {
		return err
	}
	return w.note(ctx, func(notes *Notes) error {
		switch {
		case b.Import.OwnLifecycle && b.Lifecycle == nil: // with rules in cairn, the Carrier changes nothing either
			if hash != noRules {
				notes.add(ownLifecycle(b.Name))
			}
			return nil
		case row != nil && row.lateRules(hash) && !w.mergesLate():
			notes.add(carry.Item{Kind: kindLifecycle, Name: b.Name, Outcome: carry.Skipped, Why: whyLateRules})
			return nil
		}
		imported := notes.Imported
		notes.Imported = nil
		err := w.carry(notes, func(c *carry.Carrier) ([]carry.Item, error) { return c.Lifecycle(ctx, src.link, b.Name) })
		if notes.Imported = imported; bucketGone(err) {
			return nil
		}
		return err
	})
}
