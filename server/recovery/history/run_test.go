package history_test

import (
	"sync"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/test/testkit/harness"
)

func TestEndOfARestoreAbortsOnlyItsOwnUploads(t *testing.T) {
	withBucket(t, bucketKind{versioning: true}, func(t *testing.T, f *restoreFixture) {
		own, err := f.store.CreateUpload(f.ctx, harness.Account, &objects.CreateUploadInput{Bucket: f.Name, Key: "a"})
		f.must(err)
		for _, cancel := range []bool{false, true} {
			job, write := f.start(f.moment()), f.Core.Meta.NewWriteID()
			leftByCrash := &metapb.CreateUploadOp{
				Bucket: job.BucketID, Key: []byte("a"), Row: &metapb.UploadRow{Format: 1, Nonce: uint64(job.Started.UnixMilli()), WriteId: write[:]},
			}
			_, err := f.Core.Meta.Do(f.ctx, storage.BucketID(job.BucketID), "a", &metapb.RangeCommand{Op: &metapb.RangeCommand_CreateUpload{CreateUpload: leftByCrash}})
			f.must(err)
			var wg sync.WaitGroup
			if cancel {
				wg.Go(func() { _, err = f.Core.Restores.Cancel(f.ctx, f.Name) })
				time.Sleep(time.Second)
			}
			f.finish()
			wg.Wait()
			f.must(err)
			list, err := f.store.ListUploads(f.ctx, harness.Account, &objects.ListUploadsInput{Bucket: f.Name, Max: 10})
			if err != nil || len(list.Uploads) != 1 || list.Uploads[0].ID != own.ID {
				t.Errorf("canceled: %v: got %+v, %v, want only the client's upload", cancel, list, err)
			}
		}
	})
}
