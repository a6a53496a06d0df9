package multiraft

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"cairn/cluster"
	"cairn/storage/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
)

// recoverOn restarts a pair with one drive, and continues there.
func (d *duo) recoverOn(i int, format cluster.Format) *duo {
	d = d.restart(1, i)
	d.h.SetTopology(&cluster.Topology{Format: format})
	testkit.Must(d.t, d.h.Recover(testCtx(d.t, patience), 1, pairID(i), nil, []byte(fmt.Sprint(i))))
	return d
}

func TestDriveWithTheLastChangeWinsBetweenTwoHistories(t *testing.T) {
	for _, format := range []cluster.Format{cluster.Format4, cluster.Format5} {
		for first := range 2 {
			bubble.Test(t, func(t *testing.T) {
				d := startDuo(t).recoverOn(0, format).recoverOn(1, format).restart(1, 0)
				time.Sleep(time.Minute)
				d.propose(1, "last")
				for _, i := range []int{first, 1 - first, first} { // the loser's bans must not return
					d = d.restart(1, i, 1-i)
					time.Sleep(5 * time.Second)
					d.wantTape("0", "last")
				}
				d.close()
			})
		}
	}
}

func TestAncestorYieldsEvenIfTheRecoveryCouldNotNameIt(t *testing.T) {
	for _, order := range [][]int{{1, 2}, {2, 1}} {
		bubble.Test(t, func(t *testing.T) {
			d := startDuo(t)
			d.leave(1)
			moved, ctx := cluster.Replica{ID: cluster.MakeReplicaID(1, 9), Drive: driveID(2), Voter: true}, testCtx(t, patience)
			testkit.Must(t, errors.Join(d.h.AddDrive(d.drive(2)), d.h.AddReplica(ctx, 1, moved)))
			d = d.recoverOn(1, cluster.Format5)
			d.close()
			d = newDuo(t, d.fs)
			defer d.close()
			for _, i := range order {
				testkit.Must(t, d.h.AddDrive(d.drive(i)))
			}
			if !d.h.outs.has(moved.ID) {
				t.Errorf("the bans are %v, want the replica from before the recovery", d.h.Out(1))
			}
			d.wantTape("1")
		})
	}
}

func TestBansThatAnEarlierReleaseLeftOnTheLoserAreVoid(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startDuo(t)
		left := outRow{rowFormat, 1, []cluster.ReplicaID{pairID(0)}, []cluster.ReplicaID{cluster.MakeReplicaID(1, 9)}}
		testkit.Must(t, d.h.drive(driveID(1)).saveOut(left))
		d = d.restart(1, 1, 0)
		defer d.close()
		if out := d.h.Out(1); len(out) > 0 {
			t.Errorf("the bans are %v, want none", out)
		}
	})
}

func TestMeetingsKeepTheTextsOfEarlierReleases(t *testing.T) {
	m := cluster.Meeting{Mine: Start{Log: 10, Count: 2, Mark: 3}, Yours: Start{Log: 4, Count: 5, Mark: 6}, Twice: true, Checkpoint: 7}
	for subject, sent := range map[string]error{"a 2 3 4 5 6 true 7": meetingError(m), "out": errPutOut("r")} {
		want, _ := meetingOf(sent)
		text := want.Err.(*errs.Error)
		want.Err = nil
		if got, ok := meetingOf(text); !ok || got != want || text.Op != "multiraft.meeting" || text.Subject != subject {
			t.Errorf("%q means %+v, want the subject %q and %+v", text, got, subject, want)
		}
	}
}
