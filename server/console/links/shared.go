package links

import (
	"context"
	"slices"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/objects/rows"
	"cairn/storage/topology"
)

// Unexpired returns the links of all accounts that have not expired, whatever the state of their creators.
func Unexpired(ctx context.Context, meta rows.Meta, now topology.Time) (all []Link, err error) {
	err = meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
		all, err = readLinks(rows.New(r, operation))
		return err
	})
	return slices.DeleteFunc(all, func(l Link) bool { return now.Reached(l.Until) }), err
}

// SharedKeys returns a function that reports whether a link may open a key of a bucket. Links that do not work because
// of their creators count too, because they may work again.
func SharedKeys(ctx context.Context, meta rows.Meta, bucket string, now topology.Time) (func(key string) bool, error) {
	all, err := Unexpired(ctx, meta, now)
	files, folders := map[string]bool{}, map[string]bool{}
	for _, l := range all {
		switch l.Normalize(); {
		case l.Bucket != bucket:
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
