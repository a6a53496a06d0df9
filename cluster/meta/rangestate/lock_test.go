package rangestate

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// TestRetentionEndsBySureTime checks that a clock that is ahead may change the range's time, but does not end a
// retention, from version 3 on. Earlier commands contain no other time.
func TestRetentionEndsBySureTime(t *testing.T) {
	s := ruled(t, metapb.Versioning_VERSIONING_ENABLED, true)
	begun, until := s.now, s.now+3600_000
	named := s.ok(&metapb.PutObjectOp{Bucket: 1, Key: []byte("k"), Row: &metapb.ObjectRow{
		Nonce: s.id(), WriteId: s.id16(), Data: &metapb.Data{}, Attributes: &metapb.Attributes{LockMode: "COMPLIANCE", LockUntilMs: until},
	}})
	shorter := &metapb.UpdateVersionOp{
		Bucket: 1, Key: []byte("k"), HasVersion: true, VersionSeq: named.VersionSeq, VersionNonce: named.VersionNonce, Change: &metapb.UpdateVersionOp_Retention{Retention: &metapb.Retention{}},
	}
	remove := s.deleteVersion(1, "k", storage.VersionID{Seq: storage.Seq(named.VersionSeq), Nonce: named.VersionNonce})
	s.now = until + 1 // from a clock that is ahead
	for _, sure := range []int64{0, begun, until - 1} {
		for _, op := range []any{shorter, remove} {
			cmd := s.command(op)
			cmd.Version, cmd.SureMs = 3, sure
			res := s.apply(cmd)
			if len(res.Entries) > 0 {
				res = res.Entries[0]
			}
			if errs.Kind(res.Kind) != errs.ObjectLocked {
				t.Errorf("%T at %d of 3600000 ms: %v", op, sure-begun, res)
			}
		}
	}
	cmd := s.command(shorter)
	cmd.Version, cmd.SureMs = 3, until
	if res := s.apply(cmd); !res.Ok {
		t.Error("at its end:", res)
	}
	s.ok(&metapb.UpdateVersionOp{
		Bucket: 1, Key: []byte("k"), HasVersion: true, VersionSeq: named.VersionSeq, VersionNonce: named.VersionNonce,
		Change: &metapb.UpdateVersionOp_Retention{Retention: &metapb.Retention{Mode: "COMPLIANCE", UntilMs: s.now + 1000}},
	})
	s.now += 1000
	cmd = s.command(remove)
	cmd.Version = 2
	if res := s.apply(cmd); !res.Entries[0].Ok {
		t.Error("before version 3:", res)
	}
}
