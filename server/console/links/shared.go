package links

import (
	"context"

	"cairn/cluster"
	"cairn/cluster/sysstate"
	"cairn/s3api/rows"
)

// SharedKeys returns a function that reports whether a link may open a key of a bucket. Links that do not work because
// of their creators count too, because they may work again.
func SharedKeys(ctx context.Context, meta rows.Meta, bucket string, now cluster.Time) (func(key string) bool, error) {
	var all []Link
	err := meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
		all, err = readLinks(rows.New(r, operation))
		return err
	})
	files, folders := map[string]bool{}, map[string]bool{}
	for _, l := range all {
		switch l.Normalize(); {
		case l.Bucket != bucket || now.Reached(l.Until):
		case l.Folder:
			folders[l.Key] = true
		default:
			files[l.Key] = true
		}
	}
	return func(key string) bool {
		for i := range len(key) {
			if key[i] == '/' && folders[key[:i+1]] {
				return true
			}
		}
		return folders[""] || files[key]
	}, err
}
