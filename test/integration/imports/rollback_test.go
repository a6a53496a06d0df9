//go:build integration

package imports

import (
	"context"
	"reflect"
	"testing"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/objects/rows"
	"cairn/server/core"
	"cairn/server/migration/importer"
	"cairn/server/replication/site"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// previousReleaseWritesBack reports whether cairn 0.6.0 would send to the old store as it is stored. It checks that the
// import of that release could still read from it.
func (w *world) previousReleaseWritesBack() bool {
	w.Helper()
	var stored *struct {
		Site   site.Site `json:"site"`
		Sealed []byte    `json:"sealed"`
	}
	testkit.Must(w, w.new.core().Meta.System(context.Background(), func(r sysstate.Reader) error {
		found, err := r.Identities("sites/" + importer.SiteName)
		if err != nil {
			return err
		}
		return rows.Decode("test", importer.SiteName, found[0].Value, &stored)
	}))
	stored.Site.SecretKey = "secret"
	testkit.Must(w, stored.Site.Check())
	return stored.Site.Kind == site.S3 || stored.Site.Store == ""
}

func TestRollbackSendsNoWriteThatWaitsForTheSwitch(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newSkewedWorld(t, 117, 1, 0, func(t *core.Tuning) { t.Controller.Format, t.Controller.KeepFormat = topology.Format6, true })
		w.old.makeBucket("plain", unversioned)
		w.old.put("plain/k", []byte("original"))
		w.rehearse()
		w.new.put("plain/k", []byte("new"))
		time.Sleep(5 * time.Second)
		if w.previousReleaseWritesBack() {
			t.Fatal("a rollback would send the writes that wait")
		}
		sites := w.new.core().Sites
		for _, unencrypted := range []bool{true, false} {
			want, err := sites.Get(t.Context(), importer.SiteName)
			testkit.Must(t, err)
			want.Kind, want.Store, want.AllowUnencrypted = site.S3, "", unencrypted
			testkit.Must(t, sites.Put(t.Context(), want, true))
			if w.previousReleaseWritesBack() {
				t.Error("a rollback would send the writes that wait, after the site was registered again")
			}
			got, err := sites.Get(t.Context(), importer.SiteName)
			testkit.Must(t, err)
			if want.Added = got.Added; !reflect.DeepEqual(got, want) {
				t.Errorf("got the site %+v, want %+v", got, want)
			}
		}
		w.switched()
		w.copied()
		w.old.want("plain/k", "", "new")
		time.Sleep(time.Minute)
		if !w.previousReleaseWritesBack() {
			t.Error("a rollback would stop the write-back that the operator has started")
		}
	})
}
