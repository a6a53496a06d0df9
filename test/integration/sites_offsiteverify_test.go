//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/status"
	"cairn/storage"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// siteVault is a world in which east has a repository in the bucket of west.
type siteVault struct {
	*sitesWorld
	id repository.ID
}

func newVault(t *testing.T) *siteVault {
	w := newSitesWorld(t, seed.Of(t), 1)
	attached, err := w.east.core().Offsite.Attach(t.Context(), repository.Location{Site: "west", Bucket: bucket}, "")
	w.east.must(err)
	return &siteVault{w, attached.ID}
}

func (v *siteVault) round() {
	v.Helper()
	time.Sleep(2 * time.Second) // simulated; lastFile orders files by their dates
	request, err := v.east.core().Offsite.RequestRound(v.Context(), v.id)
	v.east.must(err)
	wait.NoError(v, time.Hour, func() error {
		st, err := v.east.core().Offsite.State(v.Context(), v.id)
		if err == nil && (st.Served < request || st.Running != nil) {
			err = fmt.Errorf("the round is not complete: %+v", st.RoundFailure)
		}
		return err
	})
}

// lastFile returns the key at the provider of the newest file in a folder.
func (v *siteVault) lastFile(folder string) string {
	v.Helper()
	all := slices.DeleteFunc(v.west.versions(), func(o objects.Version) bool { return !strings.HasPrefix(string(o.Key), folder) })
	last := slices.MaxFunc(all, func(a, b objects.Version) int { return a.Modified.Compare(b.Modified) })
	return string(last.Key)
}

// damage changes a byte of a file, and returns its contents.
func (v *siteVault) damage(key string) []byte {
	_, intact := v.west.get(key, "")
	damaged := bytes.Clone(intact)
	damaged[len(damaged)/2]++
	v.west.put(key, damaged)
	return intact
}

// wantVerified checks the kinds of the problems, and that the report contains a text.
func (v *siteVault) wantVerified(sample int, text string, kinds ...string) status.Report {
	v.Helper()
	r, err := v.east.core().VerifyWith(v.Context(), status.VerifyOptions{Sample: sample}, nil)
	v.east.must(err)
	var found []string
	for _, p := range r.Problems {
		found = append(found, p.Kind)
	}
	all := fmt.Sprint(r.Problems, r.Notes, r.NotChecked)
	if !slices.Equal(slices.Compact(found), kinds) || !strings.Contains(all, text) || len(r.NotChecked) > 0 || !r.Offsite {
		v.Fatalf("got %s, want problems of the kinds %q, and %q", all, kinds, text)
	}
	return r
}

func TestVerifyFindsWhatABackupLacks(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		v := newVault(t)
		v.east.put("a", bytes.Repeat([]byte("0123456789"), 30_000))
		v.east.must(v.east.core().Offsite.StartBackup(t.Context(), v.id, offsite.Schedule{Every: offsite.DefaultEvery, KeepDays: 30}))
		v.round()
		v.west.put("data/"+repository.NewWriter().NewFileID().String(), []byte("orphan"))
		v.west.intercept(func(_ http.ResponseWriter, r *http.Request) bool {
			if r.Method != http.MethodGet || strings.Contains(r.URL.Path, "/data/") {
				t.Errorf("a verification without a sample sent %s %s", r.Method, r.URL)
			}
			return false
		})
		v.wantVerified(0, "needs: 1 (6 B)")
		v.west.intercept(nil)

		for _, c := range [][2]string{{"keys/", "key file"}, {"rows/", "1 file with metadata"}, {"rounds/", "last round"}} {
			name := v.lastFile(c[0])
			_, saved := v.west.get(name, "")
			v.west.delete(name, "")
			v.wantVerified(0, c[1], offsite.KindFile)
			if v.round(); c[0] != "keys/" { // a round cannot repair the earlier ones
				v.wantVerified(0, "round", offsite.KindFile)
				v.west.put(name, saved)
			}
			v.wantVerified(0, "")
		}

		v.east.put("b", bytes.Repeat([]byte("9876543210"), 30_000))
		v.round()
		pack := v.lastFile("data/")
		v.damage(pack)
		time.Sleep(2 * time.Second) // for lastFile
		v.wantVerified(0, "")
		if r := v.wantVerified(10, "1 file with data", offsite.KindFile); r.OffsiteReadBytes == 0 {
			t.Error("the report does not say how much was read")
		}
		wait.Until(t, time.Minute, "a round that replaces the damaged pack", func() bool { return v.lastFile("data/") != pack })
		v.round()
		v.wantVerified(10, "although a later one can", offsite.KindFile)

		v.west.intercept(func(w http.ResponseWriter, _ *http.Request) bool {
			w.WriteHeader(http.StatusServiceUnavailable)
			return true
		})
		r, err := v.east.core().Verify(t.Context(), false, nil)
		if err != nil || r.Found > 0 || len(r.NotChecked) != 1 || !strings.Contains(r.NotChecked[0].What, "west/") {
			t.Errorf("without the provider: %+v (%v), want only its bucket to be left out", r, err)
		}
	})
}

func TestTieredObjectsInSimulationUsageAndVerify(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		const size = 300_000
		v := newVault(t)
		c, ctx := v.east.core(), t.Context()
		v.east.must(c.Offsite.Change(ctx, func(all []*offsite.Attachment) error {
			all[0].Classes = []storage.StorageClass{storage.GlacierIR}
			return nil
		}))
		body := bytes.Repeat([]byte("0123456789"), size/10)
		v.east.put("cold", body)
		rules := &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{
			{Id: "r", Filter: &metapb.LifecycleFilter{}, Transitions: []*metapb.LifecycleTransition{{Days: 1, StorageClass: "GLACIER_IR"}}},
		}}
		sim, err := c.Reports.Simulate(ctx, bucket, rules, time.Now().AddDate(0, 0, 3), 0, func(status.SimulationProgress) {})
		v.east.must(err)
		want := status.SimulatedTransfer{SentBytes: size, ReceivedBytes: size, Writes: 1, Reads: 1}
		if a := sim.Total[0]; a.DrivesBefore == 0 || a.DrivesAfter != 0 || a.Offsite == nil || *a.Offsite != want {
			t.Errorf("simulated %+v with %+v, want nothing on drives, and %+v", a, a.Offsite, want)
		}

		v.east.put("cold", body, func(in *objects.PutInput) { in.Attributes.StorageClass = "GLACIER_IR" })
		wait.NoError(t, time.Hour, func() error {
			total, err := c.Reports.Usage(ctx, "", func(*status.BucketUsage) error { return nil })
			v.east.must(err)
			if cold := total.Classes[1]; cold.OffsiteBytes < size || cold.DriveBytes != 0 || cold.SavedBytes != 0 || cold.EstimatedBytes != 0 {
				return fmt.Errorf("the usage is %+v, want only off-site bytes", cold)
			}
			if r := total.Repositories[0]; r.StoredBytes == 0 || r.Writes == 0 || r.Reads == 0 {
				return fmt.Errorf("the repository has %+v, want bytes and requests", r)
			}
			return nil
		})
		v.round()
		v.wantVerified(1, "read 1 of 1 pack")

		pack := v.lastFile("data/")
		intact := v.damage(pack)
		v.wantVerified(1, `"cold" version`, offsite.KindFile, offsite.KindData)
		v.west.delete(pack, "")
		v.wantVerified(0, "is missing at the provider: put", offsite.KindFile, offsite.KindData)
		v.west.put(pack, intact)
		v.wantVerified(1, "0 damaged")
		v.wantVerified(0, "")
	})
}
