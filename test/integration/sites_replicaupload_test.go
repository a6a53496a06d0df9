//go:build integration

package integration

import (
	"bytes"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/wait"
)

// heldUpload sends all parts of a multipart object, and holds back its completion until release is called.
func (w *sitesWorld) heldUpload() (version string, upload storage.UploadID, release func()) {
	var held atomic.Bool
	var asked atomic.Int32
	held.Store(true)
	w.west.intercept(func(rw http.ResponseWriter, r *http.Request) bool {
		if !held.Load() || !strings.Contains(r.URL.RawQuery, "replica="+sitepb.CallComplete) {
			return false
		}
		asked.Add(1)
		rw.WriteHeader(http.StatusServiceUnavailable)
		return true
	})
	w.east.replicate(everything(w.west))
	version = w.east.putParts("k", nil, testkit.Content(1, 5<<20), testkit.Content(2, 9))
	wait.NoError(w.T, time.Minute, func() error {
		if asked.Load() == 0 {
			return errs.New(errs.NotFound, "", "", "the parts have not arrived")
		}
		return nil
	})
	c := w.west.core()
	b, err := c.Objects.HeadBucket(w.Context(), harness.Account, bucket)
	w.west.must(err)
	w.west.must(c.Meta.Read(w.Context(), b.ID, "k", func(r rangestate.Reader) error {
		page, err := r.ListUploads(b.ID, "", "", "", 0, 1)
		for _, u := range page.Uploads {
			upload = storage.UploadID{Seq: storage.Seq(u.Row.Seq), Nonce: u.Row.Nonce}
		}
		return err
	}))
	return version, upload, func() { held.Store(false) }
}

func TestClientCannotWriteIntoAReplica(t *testing.T) {
	small(t, func(t *testing.T, w *sitesWorld) {
		_, upload, release := w.heldUpload()
		defer release()
		s := w.west.core().Objects
		uploads, err := s.ListUploads(t.Context(), harness.Account, &objects.ListUploadsInput{Bucket: bucket, Max: 10})
		if w.west.must(err); len(uploads.Uploads) != 0 || upload.Seq == 0 {
			t.Errorf("clients see the uploads %v of %v", uploads.Uploads, upload)
		}
		if _, err := s.UploadPart(t.Context(), harness.Account, &objects.UploadPartInput{
			Bucket: bucket, Key: "k", UploadID: upload.String(), Number: 3, Body: harness.NewBody(testkit.Content(3, 9)),
		}); !errs.Is(err, errs.NoSuchUpload) {
			t.Errorf("UploadPart returns %v", err)
		}
	})
}

// Before format 4, clients can reach the upload. Here, another sender stands in for them.
func TestReplicaWithAnotherPartIsSentAgain(t *testing.T) {
	small(t, func(t *testing.T, w *sitesWorld) {
		version, upload, release := w.heldUpload()
		in := &sitepb.PartRequest{Key: []byte("k"), Upload: upload.String(), Part: &metapb.PartRow{Number: 3, Size: 9, Etag: "0123"}}
		w.west.must(w.west.core().Objects.PutReplicaPart(t.Context(), harness.Account, bucket, in, bytes.NewReader(testkit.Content(3, 9))))
		release()
		time.Sleep(time.Minute)
		w.east.drain()
		_, here := w.east.get("k", version)
		if _, there := w.west.get("k", version); !bytes.Equal(here, there) {
			t.Error("the replica has other data")
		}
	})
}
