package s3dest

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
)

// The suite sites in test/integration tests replication as a whole. These are the cases that are too large or too rare for
// it.

func TestEvenPartsCoverTheObject(t *testing.T) {
	for _, size := range []int64{singleBytesMax + 1, storage.PutBytesMax, partBytes * (labelPart - 1), partBytes*(labelPart-1) + 1, storage.ObjectBytesMax} {
		sizes, sum := evenParts(size), int64(0)
		for _, n := range sizes {
			sum += n
		}
		if sum != size || len(sizes) >= labelPart || slices.Max(sizes) > storage.PutBytesMax || slices.Min(sizes[:len(sizes)-1]) < storage.PartBytesMin {
			t.Errorf("%d bytes: %d parts of %d bytes, %d in all", size, len(sizes), sizes[0], sum)
		}
	}
}

func TestKMSKeyOfTheRuleIsSentIfTheStoreEncrypts(t *testing.T) {
	k := &keyState{
		name: "key", rule: &metapb.ReplicationRule{KmsKey: "theirs", StorageClass: "GLACIER"},
		want: &metapb.ObjectRow{Seq: 1, Attributes: &metapb.Attributes{StorageClass: "STANDARD_IA", Encryption: &metapb.Encryption{Mode: metapb.Encryption_SSE_KMS, Master: "ours"}}},
	}
	h, err := (&bucket{}).objectHeaders(k)
	if err != nil || h.Get(encryptionHeader) != "aws:kms" || h.Get(kmsKeyHeader) != "theirs" || h.Get(classHeader) != "GLACIER" {
		t.Errorf("got the headers %v (%v), want aws:kms with the rule's key, and GLACIER", h, err)
	}
	if h, err := (&bucket{rejects: []string{featureEncryption}}).objectHeaders(k); err == nil {
		t.Errorf("a store without encryption gets %v", h)
	}
}

func TestEquivalentHeaderValuesAreEqual(t *testing.T) {
	for _, c := range []struct {
		name, want, got string
		same            bool
	}{
		{"X-Amz-Meta-A", "grün", "=?UTF-8?Q?gr=C3=BCn?=", true},
		{"X-Amz-Meta-A", "grün", "=?UTF-8?Q?gr=C3=83=C2=BCn?=", true},
		{"X-Amz-Meta-A", "grün", "=?UTF-8?Q?gr=C3=A4n?=", false},
		{"X-Amz-Meta-A", "a", "", false},
		{"Expires", "Tuesday, 01-Jan-30 00:00:00 GMT", "Tue, 01 Jan 2030 00:00:00 GMT", true},
		{"Expires", "Tue, 01 Jan 2030 00:00:00 GMT", "", false},
		{"Expires", "0", "", true},
	} {
		if sameValue(c.name, c.want, c.got) != c.same {
			t.Errorf("sameValue(%q, %q, %q) = %t, want %t", c.name, c.want, c.got, !c.same, c.same)
		}
	}
}

func TestRetentionNeedsBypassOnlyToBeWeakened(t *testing.T) {
	now := time.Unix(2_000_000_000, 0)
	for _, c := range []struct {
		mode, theirMode   string
		hours, theirHours time.Duration
		changed           bool
		differs, bypass   bool
	}{
		{mode: governance, hours: 1, differs: true},
		{mode: governance, hours: -1},
		{mode: governance, hours: 2, theirMode: governance, theirHours: 1, differs: true},
		{mode: governance, hours: 1, theirMode: governance, theirHours: 2},
		{mode: governance, hours: 1, theirMode: governance, theirHours: 2, changed: true, differs: true, bypass: true},
		{mode: governance, hours: 1, theirMode: "COMPLIANCE", theirHours: 2, changed: true},
		{mode: governance, hours: 2, theirMode: "COMPLIANCE", theirHours: 1, differs: true},
		{mode: "COMPLIANCE", hours: 1, theirMode: governance, theirHours: 1, differs: true, bypass: true},
		{theirMode: governance, theirHours: 1},
		{theirMode: governance, theirHours: 1, changed: true, differs: true, bypass: true},
		{theirMode: "COMPLIANCE", theirHours: 1, changed: true},
	} {
		row := &metapb.ObjectRow{Attributes: &metapb.Attributes{LockMode: c.mode, LockUntilMs: now.Add(c.hours * time.Hour).UnixMilli()}}
		if c.changed {
			row.Sync = &metapb.VersionSync{RetentionAt: 1}
		}
		k := &keyState{now: now, want: row, remote: &remoteObject{header: http.Header{modeHeader: {c.theirMode}, untilHeader: {now.Add(c.theirHours * time.Hour).Format(time.RFC3339)}}}}
		if differs, bypass := k.retentionDiffers(); differs != c.differs || differs && bypass != c.bypass {
			t.Errorf("got differs %v and bypass %v, want those of %+v", differs, bypass, c)
		}
	}
}
