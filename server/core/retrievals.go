package core

import (
	"context"
	"fmt"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/lifecycle"
	"cairn/storage"
	"cairn/storage/base/worker"
)

// makeRetriever creates the worker that completes the restores of archived versions.
func (c *Core) makeRetriever(m ranges) *lifecycle.Retriever {
	return lifecycle.NewRetriever(lifecycle.RetrieverConfig{
		Ranges: m.Ranges, Read: c.Meta.ReadGroup, NowMS: c.Meta.NowMS,
		Retrieve: func(ctx context.Context, id *metapb.EventTimerID, pos *objects.ReadPosition) (bool, error) {
			return c.Objects.Retrieve(ctx, id, pos)
		},
		BucketName: func(ctx context.Context, id storage.BucketID) string {
			var row *metapb.SysBucket
			if err := c.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
				row, err = r.BucketByID(id)
				return err
			}); err != nil {
				return fmt.Sprint(id)
			}
			return row.Name
		},
	})
}

func retrieverOptions() worker.Options {
	return worker.Options{Interval: objects.RetrievalLead / 2, BackoffMax: time.Minute}
}

// retrievalTrouble returns the text of the condition archive-unreadable, or "".
func retrievalTrouble(f *lifecycle.RetrievalFailure) string {
	if f == nil {
		return ""
	}
	return fmt.Sprintf("The data of %s/%q cannot be read (%v). Restores that wait: %d. Bring back the drives that are down, or delete the version if it is lost",
		f.Bucket, f.Key, f.Err, f.Count)
}
