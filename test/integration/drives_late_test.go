//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// slowForm is a body whose size is known only near its end, which arrives when the test allows it.
type slowForm struct {
	objects.Body
	sure, rest int64
	end        <-chan struct{}
	waiting    *atomic.Int64 // counts the forms that wait for their ends
}

func (b *slowForm) Size() int64    { return b.sure + b.rest + 1000 }
func (b *slowForm) MinSize() int64 { return b.sure }
func (b *slowForm) Rest() (int64, error) {
	b.waiting.Add(1)
	<-b.end
	return b.rest, nil
}

// TestDrivesReplacedDuringForms replaces both drives of a zone while slow clients send the ends of forms. The rebuild
// of the new drives does not know data that no row names yet. So the beginnings that were only in that zone are lost,
// and these forms must not be acknowledged.
func TestDrivesReplacedDuringForms(t *testing.T) {
	tier.Integration(t)
	onStore(t, true, func(s *store) {
		const forms = 40 // each in a random zone: the probability that none is in the affected zone is one in ten million
		data, end := s.noise(250_000), make(chan struct{})
		var waiting atomic.Int64
		errs := make([]chan error, forms)
		for i := range errs {
			errs[i] = make(chan error, 1)
			go func() {
				_, err := s.Objects.PutObject(s.Context(), harness.Account, &objects.PutInput{Bucket: "bucket", Key: storage.Key(fmt.Sprint("form/", i)),
					Body: &slowForm{Body: harness.NewBody(data), sure: 200_000, rest: 50_000, end: end, waiting: &waiting}, Attributes: &metapb.Attributes{StorageClass: string(storage.OnezoneIA)}})
				errs[i] <- err
			}()
		}
		wait.Until(t, time.Minute, "all forms wait for their ends", func() bool { return waiting.Load() >= forms })
		for _, dir := range s.zoneDirs("b") {
			if err := s.fs.RemoveTree(dir); err != nil {
				s.Fatal(err)
			}
		}
		time.Sleep(10 * time.Second) // the length of the fault
		waitDrives(t, s.Core, time.Minute, 4)
		for _, dir := range s.zoneDirs("b") {
			if err := s.fs.MkdirAll(dir, 0o755); err != nil {
				s.Fatal(err)
			}
		}
		wait.Until(s.T, time.Minute, "filled again", func() bool {
			for _, pg := range s.Controller.Topology().PGs {
				for _, since := range pg.DirtySince {
					if since != 0 {
						return false
					}
				}
			}
			return len(s.Controller.Drives()) == 6
		})
		close(end)
		refused := 0
		for i := range errs {
			if err := <-errs[i]; err != nil {
				refused++
			} else if got, err := s.b.Get(s.Context(), fmt.Sprint("form/", i)); err != nil || !bytes.Equal(got, data) {
				s.Errorf("form %d was acknowledged and can't be read: %v", i, err)
			}
		}
		if refused == 0 || refused == forms {
			s.Errorf("%d of %d were refused: this proves nothing", refused, forms)
		}
	})
}
