package importer

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"cairn/server/migration/settings"
)

const (
	leftOutMax = 200 // buckets that a plan or report names as left out

	mayHideBuckets = "The old store may have other buckets that these credentials cannot list."
	onlyNamed      = "Only the buckets that were named with --bucket are imported."
)

// leftOut returns Plan.LeftOut for an import of these buckets. showsID means that the credentials can read the store's
// ID.
func (src *source) leftOut(ctx context.Context, included []string, showsID bool) (string, error) {
	names, err := src.buckets(ctx)
	if isTemporary(err) {
		return "", err
	}
	// Other stores have no way to tell whether a list is complete.
	complete := err == nil && showsID && src.product == settings.MinIO
	counts, err := src.usage(ctx)
	if err != nil {
		return "", err
	}
	if counts != nil {
		for name := range counts.Buckets { // they may include deleted buckets
			if !slices.Contains(names, name) && !bucketGone(src.checkReachable(ctx, name)) {
				names, complete = append(names, name), false
			}
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(included, name) })
	slices.Sort(names)
	if more := len(names) - leftOutMax; more > 0 {
		names = append(names[:leftOutMax], fmt.Sprintf("and %d more", more))
	}
	for i := range names {
		names[i] = clip(names[i])
	}
	var sentences []string
	if len(names) > 0 {
		sentences = append(sentences, fmt.Sprintf("These buckets of the old store are not imported: %s.", strings.Join(names, ", ")))
	}
	if !complete {
		sentences = append(sentences, mayHideBuckets)
	}
	return strings.Join(sentences, " "), nil
}
