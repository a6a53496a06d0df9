package rangestate

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// The commands that are rejected on a full drive, and those that must not be: removals, and everything that makes them
// possible.
func TestGrowth(t *testing.T) {
	del := func(versions ...bool) *metapb.RangeCommand {
		op := &metapb.DeleteObjectsOp{Bucket: 1}
		for _, v := range versions {
			op.Entries = append(op.Entries, &metapb.DeleteEntry{Key: []byte("k"), HasVersion: v})
		}
		return &metapb.RangeCommand{Op: &metapb.RangeCommand_DeleteObjects{DeleteObjects: op}}
	}
	s := newStore(t)
	s.bucket(1, metapb.Versioning_VERSIONING_NEVER)
	s.bucket(2, metapb.Versioning_VERSIONING_ENABLED)
	s.bucket(3, metapb.Versioning_VERSIONING_SUSPENDED)
	in := func(bucket uint64, cmd *metapb.RangeCommand) *metapb.RangeCommand {
		switch op := cmd.Op.(type) {
		case *metapb.RangeCommand_DeleteObjects:
			op.DeleteObjects.Bucket = bucket
		case *metapb.RangeCommand_Expire:
			op.Expire.Bucket = bucket
		}
		return cmd
	}
	expire := func(what ...metapb.ExpireEntry_What) *metapb.RangeCommand {
		op := &metapb.ExpireOp{Bucket: 1}
		for _, w := range what {
			op.Entries = append(op.Entries, &metapb.ExpireEntry{Key: []byte("k"), What: w})
		}
		return &metapb.RangeCommand{Op: &metapb.RangeCommand_Expire{Expire: op}}
	}
	for _, c := range []struct {
		name string
		cmd  *metapb.RangeCommand
		want topology.Growth
	}{
		{"put", &metapb.RangeCommand{Op: &metapb.RangeCommand_PutObject{PutObject: &metapb.PutObjectOp{}}}, topology.GrowthLarge},
		{"upload", &metapb.RangeCommand{Op: &metapb.RangeCommand_CreateUpload{CreateUpload: &metapb.CreateUploadOp{}}}, topology.GrowthLarge},
		{"part", &metapb.RangeCommand{Op: &metapb.RangeCommand_PutPart{PutPart: &metapb.PutPartOp{}}}, topology.GrowthLarge},
		{
			"complete", &metapb.RangeCommand{Op: &metapb.RangeCommand_CompleteUpload{CompleteUpload: &metapb.CompleteUploadOp{}}},
			topology.GrowthLarge,
		},
		{"abort", &metapb.RangeCommand{Op: &metapb.RangeCommand_AbortUpload{AbortUpload: &metapb.AbortUploadOp{}}}, topology.GrowthNone},
		{"delete of versions", del(true, true), topology.GrowthNone},
		{"delete of a key", del(true, false), topology.GrowthNone},
		{"delete of a key in a bucket with versions", in(2, del(true, false)), topology.GrowthMarker},
		{"delete of a key in a bucket that had versions", in(3, del(true, false)), topology.GrowthMarker},
		{"delete of versions there", in(2, del(true, true)), topology.GrowthNone},
		{"delete in no bucket", in(4, del(false)), topology.GrowthNone},
		{"expiry of a version", expire(metapb.ExpireEntry_NONCURRENT, metapb.ExpireEntry_MARKER, metapb.ExpireEntry_UPLOAD), topology.GrowthNone},
		{"expiry of a key", expire(metapb.ExpireEntry_NONCURRENT, metapb.ExpireEntry_CURRENT), topology.GrowthNone},
		{"expiry of a key in a bucket with versions", in(2, expire(metapb.ExpireEntry_CURRENT)), topology.GrowthMarker},
		{"tags", &metapb.RangeCommand{Op: &metapb.RangeCommand_UpdateVersion{UpdateVersion: &metapb.UpdateVersionOp{
			Change: &metapb.UpdateVersionOp_Tags{Tags: &metapb.Tags{Tags: []*metapb.KV{{Name: "k"}}}},
		}}}, topology.GrowthLarge},
		{"no more tags", &metapb.RangeCommand{Op: &metapb.RangeCommand_UpdateVersion{UpdateVersion: &metapb.UpdateVersionOp{
			Change: &metapb.UpdateVersionOp_Tags{Tags: &metapb.Tags{}},
		}}}, topology.GrowthNone},
		{"an ACL", &metapb.RangeCommand{Op: &metapb.RangeCommand_UpdateVersion{UpdateVersion: &metapb.UpdateVersionOp{
			Change: &metapb.UpdateVersionOp_Acl{Acl: &metapb.SetACL{Acl: &metapb.ACL{Grants: []*metapb.Grant{{}}}}},
		}}}, topology.GrowthLarge},
		{"no more ACL", &metapb.RangeCommand{Op: &metapb.RangeCommand_UpdateVersion{UpdateVersion: &metapb.UpdateVersionOp{
			Change: &metapb.UpdateVersionOp_Acl{Acl: &metapb.SetACL{}},
		}}}, topology.GrowthNone},
		{"no more legal hold", &metapb.RangeCommand{Op: &metapb.RangeCommand_UpdateVersion{UpdateVersion: &metapb.UpdateVersionOp{
			Change: &metapb.UpdateVersionOp_LegalHold{},
		}}}, topology.GrowthNone},
		{"legal hold", &metapb.RangeCommand{Op: &metapb.RangeCommand_UpdateVersion{UpdateVersion: &metapb.UpdateVersionOp{
			Change: &metapb.UpdateVersionOp_LegalHold{LegalHold: true},
		}}}, topology.GrowthSmall},
		{"restore", &metapb.RangeCommand{Op: &metapb.RangeCommand_UpdateVersion{UpdateVersion: &metapb.UpdateVersionOp{
			Change: &metapb.UpdateVersionOp_Restore{Restore: &metapb.Restore{}},
		}}}, topology.GrowthSmall},
		{"garbage", &metapb.RangeCommand{Op: &metapb.RangeCommand_DropGarbage{DropGarbage: &metapb.DropGarbageOp{}}}, topology.GrowthNone},
		{"repair", &metapb.RangeCommand{Op: &metapb.RangeCommand_RewriteData{RewriteData: &metapb.RewriteDataOp{}}}, topology.GrowthNone},
		{"split", &metapb.RangeCommand{Op: &metapb.RangeCommand_Split{Split: &metapb.SplitOp{}}}, topology.GrowthNone},
	} {
		b, err := c.cmd.MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		if got := s.m.Growth(s.db, b); got != c.want {
			t.Errorf("%s: growth %d, want %d", c.name, got, c.want)
		}
	}
	if got := s.m.Growth(s.db, []byte{0xff}); got != topology.GrowthNone {
		t.Errorf("nonsense: growth %d", got)
	}
}

// Every command has a growth class. Without one, a command could be accepted although there is no space, or a removal
// could be rejected when it is needed most.
func TestGrowthOfEveryCommand(t *testing.T) {
	s := newStore(t)
	grows := map[string]topology.Growth{ // the others remove data, or other work depends on them
		"put_object":      topology.GrowthLarge,
		"create_upload":   topology.GrowthLarge,
		"put_part":        topology.GrowthLarge,
		"complete_upload": topology.GrowthLarge,
		"update_version":  topology.GrowthSmall,
		"put_replica":     topology.GrowthLarge,
		"walked":          topology.GrowthSmall,
		"order_by_date":   topology.GrowthSmall,
		"import":          topology.GrowthLarge,
		"amend_import":    topology.GrowthLarge,
	}
	ops := (&metapb.RangeCommand{}).ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()
	for i := range ops.Len() {
		m := (&metapb.RangeCommand{}).ProtoReflect()
		m.Set(ops.Get(i), m.NewField(ops.Get(i)))
		name := string(ops.Get(i).Name())
		if got, known := s.m.growth(s.db, m.Interface().(*metapb.RangeCommand)); !known || got != grows[name] {
			t.Errorf("%s: growth %d, known %v; want %d: decide in growth.go what a full drive does to it", name, got, known, grows[name])
		}
	}
}
