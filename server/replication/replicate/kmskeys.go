package replicate

import (
	"context"
	"fmt"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage/base/retry"
)

const (
	testedKeysMax = 10_000 // that a comparison remembers; it tests further ones again
	keyGapsMax    = 10
)

// keyPair names the KMS keys of a version and of its replica. "" is a key that cannot be tested, such as the default.
type keyPair struct{ here, there string }

// testKeys adds a gap to the report for each KMS key of a page that works here, but not at the other store of a pair.
// Clients could not read those versions there, although their metadata is equal. A replica keeps the key that its
// rule named when it was sent.
func (v *verifier) testKeys(ctx context.Context, page *Page) error {
	for i, r := range page.Rows {
		enc := r.Row.GetAttributes().GetEncryption()
		if enc.GetMode() != metapb.Encryption_SSE_KMS || v.src.RuleFor(page, r).GetId() != objects.MirrorRule || len(v.report.Gaps) == keyGapsMax {
			continue
		}
		keys, differ := page.otherKeys[i]
		if !differ {
			keys = keyPair{enc.Master, enc.Master}
		} else if keys.here != "" {
			keys.here = enc.Master
		}
		if keys.there == "" || v.testedKeys[keys] {
			continue
		}
		if len(v.testedKeys) == testedKeysMax {
			clear(v.testedKeys)
		}
		v.testedKeys[keys] = true
		why, err := v.keyProblem(ctx, keys)
		if err != nil {
			return err
		}
		if why != "" {
			v.report.Gaps = append(v.report.Gaps, fmt.Sprintf(
				"KMS key %s cannot be used at site %s (%s), so objects such as %q cannot be read there: cancel its deletion and enable it "+
					"there (docs/guides/encryption-keys.md)",
				keys.there, v.report.Site, why, v.src.Name+"/"+string(r.Key)))
		}
	}
	return nil
}

// keyProblem returns why only the destination cannot use a key, or "". A change of the key may be on its way.
func (v *verifier) keyProblem(ctx context.Context, keys keyPair) (string, error) {
	for n := 0; ; n++ {
		if keys.here != "" {
			if needed, err := v.src.objects.PeerNeedsKey(ctx, v.bucket.Owner, keys.here); !needed {
				return "", err
			}
		}
		why, err := v.svc.TestKey(ctx, v.bucket, v.src.Destination, keys.there)
		if why == "" && err == nil || n == rechecks || !retry.Sleep(ctx, recheckPause) {
			return why, err
		}
	}
}
