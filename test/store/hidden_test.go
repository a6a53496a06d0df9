package store

import (
	"strings"
	"testing"

	"cairn/proto/metapb"
	"cairn/test/testkit"
)

func TestNoRequestDeletesABucketWithHiddenVersions(t *testing.T) {
	m := openModes(t)
	testkit.Must(t, m.store.SetHistory(t.Context(), "data", 1))
	m.want(200, "ann", "PUT", "/data/a", "")
	m.want(400, "ann", "DELETE", "/data", "", force)
	m.holds("a")
	m.want(204, "ann", "DELETE", "/data/a", "", force)
	if got := m.want(409, "ann", "DELETE", "/data", ""); !strings.Contains(got, "in its history") {
		t.Errorf("the error does not name history: %s", got)
	}
}

func TestRecoveredSystemGroupLearnsThePeriodOfHistoryAgain(t *testing.T) {
	s := openBehind(t)
	s.decided(1, &metapb.BucketRow{History: &metapb.BucketHistory{Days: 30, SinceMs: 1}})
	s.recover()
	s.must(s.SetHistory(t.Context(), s.b.Name, 1))
	if days := s.head().HistoryDays; days != 30 {
		t.Errorf("the period has %d days, want 30", days)
	}
}

func TestForceDeleteSparesABucketWithHiddenVersionsButNoPeriod(t *testing.T) {
	m := openModes(t)
	m.want(200, "ann", "PUT", "/data?versioning", "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>")
	m.want(200, "ann", "PUT", "/data/a", "")
	m.want(200, "ann", "PUT", "/data/b", "")
	b, err := m.meta.BucketNamed(t.Context(), "data")
	testkit.Must(t, err)
	asInRestore := &metapb.DeleteEntry{Key: []byte("b"), Conditions: &metapb.Conditions{KeepDays: 30}}
	_, err = m.meta.Delete(t.Context(), nil, &metapb.DeleteObjectsOp{Bucket: b.Id, Entries: []*metapb.DeleteEntry{asInRestore}})
	testkit.Must(t, err)
	m.want(400, "ann", "DELETE", "/data", "", force)
	m.holds("a b")
}
