package replicate

import (
	"context"
	"fmt"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
)

const (
	testedKeysMax = 10_000 // that a comparison remembers; it tests further ones again
	keyGapsMax    = 10
)

// testKeys adds a gap to the report for each KMS key of a page that works here, but not at the other store of a pair.
// Clients could not read those versions there, although their metadata is equal. A key that a rule names is part of
// Destination.Test.
func (v *verifier) testKeys(ctx context.Context, page *Page) error {
	if page.Basic { // that release encrypts replicas with its default key
		return nil
	}
	for _, r := range page.Rows {
		enc := r.Row.GetAttributes().GetEncryption()
		if enc.GetMode() != metapb.Encryption_SSE_KMS || v.testedKeys[enc.Master] || len(v.report.Gaps) == keyGapsMax {
			continue
		}
		if rule := v.src.RuleFor(page, r); rule.GetId() != objects.MirrorRule || rule.KmsKey != "" {
			continue
		}
		if len(v.testedKeys) == testedKeysMax {
			clear(v.testedKeys)
		}
		v.testedKeys[enc.Master] = true
		why, err := v.keyProblem(ctx, enc.Master)
		if err != nil {
			return err
		}
		if why != "" {
			v.report.Gaps = append(v.report.Gaps, fmt.Sprintf(
				"KMS key %s cannot be used at site %s (%s), so objects such as %q cannot be read there: cancel its deletion and enable it there (docs/keys.md)",
				enc.Master, v.report.Site, why, v.src.Name+"/"+string(r.Key)))
		}
	}
	return nil
}

// keyProblem returns why only the destination cannot use a key, or "". A change of the key may be on its way.
func (v *verifier) keyProblem(ctx context.Context, arn string) (string, error) {
	for n := 0; ; n++ {
		if needed, err := v.src.objects.PeerNeedsKey(ctx, v.bucket.Owner, arn); !needed {
			return "", err
		}
		why, err := v.svc.TestKey(ctx, v.bucket, v.src.Destination, arn)
		if why == "" && err == nil || n == rechecks || !sleep(ctx, recheckPause) {
			return why, err
		}
	}
}
