//go:build integration

package integration

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/server/core"
	"cairn/server/recovery/verify"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// TestReplicaWithOtherRowsIsReportedByVerify changes a row in one replica of a stopped store. verify must report that
// replica and nothing else, whatever the group and the drive, even if the replica was the leader.
func TestReplicaWithOtherRowsIsReportedByVerify(t *testing.T) {
	tier.Integration(t)
	for _, key := range []string{"Snzzz", "c\x00\x00\x00\x00\x00\x00\x00\x01zz"} {
		for drive := range 5 {
			t.Run(fmt.Sprintf("%q on drive %d", key[:2], drive), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) { otherRows(t, key, drive) })
			})
		}
	}
}

func otherRows(t *testing.T, key string, drive int) {
	fs := memfs.New()
	begin := func() *core.Core {
		c, err := harness.Open(t.Context(), harness.Options{FS: fs, Dir: "/data", Zones: 5, DrivesPerZone: 1, Workers: true})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	end := func(c *core.Core) {
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
	}
	c := begin()
	b, err := harness.MakeBucket(t.Context(), c, "b")
	for i := 0; i < 10 && err == nil; i++ {
		err = b.Put(t.Context(), fmt.Sprint(i), []byte("text"))
	}
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Minute)
	caughtUp(t, c)
	end(c)
	dir := fmt.Sprintf("/data/zone-%c/drive-1", 'a'+drive)
	readable, err := harness.Readable(fs, "/data", []string{dir})
	if err != nil {
		t.Fatal(err)
	}
	db, err := pebble.Open(dir+"/state", &pebble.Options{
		FS: readable, DisableWAL: true, FormatMajorVersion: pebble.FormatWALSyncChunks, Logger: quiet{},
	})
	if err == nil {
		err = errors.Join(db.Set([]byte(key), []byte("12345678"), pebble.NoSync), db.Flush(), db.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	c = begin()
	time.Sleep(time.Minute)
	caughtUp(t, c)
	rep, err := c.Checker.Verify(t.Context(), false, nil)
	if err != nil || rep.Found != 1 || rep.Problems[0].Kind != verify.KindReplica {
		t.Errorf("%v, %d problems: %v %v", err, rep.Found, rep.Problems, rep.Notes)
	}
	end(c)
}
