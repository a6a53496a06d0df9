package pki

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// shown returns the certificates that a node presents at the start of a connection.
func shown(t *testing.T, id *Identity) (certs []*x509.Certificate) {
	t.Helper()
	for _, raw := range id.cert.Certificate {
		c, err := x509.ParseCertificate(raw)
		if err != nil {
			t.Fatal(err)
		}
		certs = append(certs, c)
	}
	return certs
}

func knowing(t *testing.T, id *Identity, a *topology.Authority) *Identity {
	t.Helper()
	k, err := id.Knowing(a)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// renewed returns the node with a certificate that it signed itself with the recorded CA, read from its file again.
func renewed(t *testing.T, id *Identity, r Record, now time.Time) *Identity {
	t.Helper()
	key, csr, err := id.Request()
	if err != nil {
		t.Fatal(err)
	}
	issued, err := id.SignOwn(r, csr, now, topology.Time{})
	if err != nil {
		t.Fatal(err)
	}
	next, err := id.Renewed(issued, key)
	if err != nil {
		t.Fatal(err)
	}
	file, err := next.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if next, err = Decode(file); err != nil {
		t.Fatal(err)
	}
	return next
}

// changes is a store whose CA is being replaced, with one node for each state of a node file.
type changes struct {
	now      time.Time
	first    Record
	next     *Successor
	old, new *Identity
	records  map[string]*topology.Authority
}

func newChanges(t *testing.T) *changes {
	t.Helper()
	c := &changes{now: time.Now()}
	ca := newCATest(t, store, c.now)
	c.old = newNode(t, ca, "away", c.now)
	var err error
	if c.first.Sealed, err = ca.Seal(c.old.Seal); err != nil {
		t.Fatal(err)
	}
	if c.next, err = ca.Succeed(c.old.Seal, c.now); err != nil {
		t.Fatal(err)
	}
	c.new = renewed(t, c.old, c.next.Record, c.now)
	r := c.next.Record
	c.records = map[string]*topology.Authority{
		"older":       nil,
		"changing":    {Certificate: r.Certificate, Before: r.Before, Handover: r.Handover, Waiting: []topology.NodeID{"away"}},
		"only renews": {Certificate: r.Certificate, Before: r.Before, Handover: r.Handover, Waiting: []topology.NodeID{"away"}, OnlyRenews: true},
		"ended":       {Certificate: r.Certificate},
	}
	return c
}

// TestWhoIsBelieved checks the table in the package's documentation for every combination of two nodes.
func TestWhoIsBelieved(t *testing.T) {
	c := newChanges(t)
	type state struct{ file, record string }
	states := []state{{"old", "older"}, {"old", "changing"}, {"old", "only renews"}, {"new", "older"}, {"new", "changing"}, {"new", "only renews"}, {"new", "ended"}}
	at := func(s state) *Identity {
		id := c.old
		if s.file == "new" {
			id = c.new
		}
		return knowing(t, id, c.records[s.record])
	}
	for _, us := range states {
		for _, them := range states {
			want := "yes"
			switch {
			case us.file == them.file:
			case us.file == "old":
				if us.record == "older" && them.record == "ended" { // no handover is presented
					want = "no"
				}
			case us.record == "only renews":
				want = "to renew"
			case us.record == "ended":
				want = "no"
			}
			id := at(us)
			told := 0
			id.Succeeded = func() { told++ }
			for _, now := range []time.Time{c.now, c.now.Add(CALife + 24*time.Hour)} { // at the second time, the old CA and all its certificates have expired
				p, err := id.Verify(shown(t, at(them)), now)
				got := "yes"
				if err != nil {
					got = "no"
				} else if p.Replaced {
					got = "to renew"
				}
				if got != want || err == nil && p.Expired != (now != c.now) {
					t.Errorf("%v of %v: %s, want %s: %+v, %v", us, them, got, want, p, err)
				}
				if err == nil && id.Trusts(p) == p.Replaced {
					t.Errorf("%v of %v: a new connection and one that is open are not judged alike", us, them)
				}
			}
			if learns := us.file == "old" && them.file == "new" && want == "yes"; learns != (told > 0) {
				t.Errorf("%v of %v: told %d times that there is a new CA", us, them, told)
			}
		}
		if id := at(us); id.Replaced() != (us.file == "old" && us.record != "older") {
			t.Errorf("%v: who has to renew?", us)
		}
	}
}

// A node that gets a certificate of the new CA continues to trust its existing connections.
func TestConnectionsOutliveTheRenewal(t *testing.T) {
	c := newChanges(t)
	byProof, err := c.old.Verify(shown(t, c.new), c.now)
	if err != nil {
		t.Fatal(err)
	}
	alike, err := c.old.Verify(shown(t, c.old), c.now)
	if err != nil {
		t.Fatal(err)
	}
	for record, a := range c.records {
		id := knowing(t, c.new, a)
		if !id.Trusts(byProof) {
			t.Errorf("%s: not the new CA", record)
		}
		if want := record == "older" || record == "changing"; id.Trusts(alike) != want {
			t.Errorf("%s: the old CA is trusted: %v", record, !want)
		}
	}
}

func TestChangeover(t *testing.T) {
	c := newChanges(t)
	if c.new.Pin() != c.next.CA.Pin() || c.new.Seal != c.next.Seal {
		t.Fatal("not the new CA")
	}
	// A node that no longer waits but still presents an old certificate.
	a := *c.records["only renews"]
	a.Waiting = nil
	if _, err := knowing(t, c.new, &a).Verify(shown(t, c.old), c.now); !errs.Is(err, errs.AccessDenied) || !strings.Contains(err.Error(), "node.pem") {
		t.Errorf("a node that has a newer one: %v", err)
	}
	if _, err := c.new.Verify([]*x509.Certificate{newNode(t, newCATest(t, store, c.now), "evil", c.now).leaf}, c.now); !errs.Is(err, errs.Foreign) {
		t.Errorf("another CA: %v", err)
	}
	tok := NewToken(store, c.old.Pin(), []string{"x:1"})
	if _, err := tok.Verify(shown(t, c.new), c.now); !errs.Is(err, errs.Foreign) || !strings.Contains(err.Error(), "cairn cluster token") || !strings.Contains(err.Error(), "older") {
		t.Errorf("a token of before: %v", err)
	}

	// When a node knows that the old CA has ended, an old record does not restore trust in it, even after a restart.
	if _, ended := knowing(t, c.new, c.records["changing"]).Over(); ended {
		t.Error("ended while nodes change over")
	}
	over, ended := knowing(t, c.new, c.records["ended"]).Over()
	if _, again := over.Over(); !ended || again {
		t.Error("ended not once")
	}
	file, err := over.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if over, err = Decode(file); err != nil {
		t.Fatal(err)
	}
	if _, err := over.Verify(shown(t, c.old), c.now); !errs.Is(err, errs.Foreign) {
		t.Errorf("the old CA came back: %v", err)
	}
	if again := renewed(t, over, Record{}, c.now); !again.over || again.Pin() != over.Pin() {
		t.Error("a renewal brings the old CA back")
	}
}

// The node's file replaces a record that is missing or older, and restores it. It never accepts a certificate of an
// older CA.
func TestTheFileKnowsTheCA(t *testing.T) {
	c := newChanges(t)
	if _, err := c.old.Open(Record{}); !errs.Is(err, errs.Unavailable) {
		t.Errorf("a first CA that is not here: %v", err)
	}
	if _, err := c.old.Open(Record{Sealed: c.next.Record.Sealed}); err == nil {
		t.Error("the old seal key opens the new CA")
	}
	ended := Record{Sealed: c.next.Record.Sealed, Certificate: c.next.Record.Certificate}
	for name, r := range map[string]Record{"none": {}, "older": c.first, "as it is": c.next.Record, "ended": ended} {
		ca, err := c.new.Open(r)
		if err != nil || ca.Pin() != c.new.Pin() || ca.Seal != c.next.Seal {
			t.Fatalf("%s: %v", name, err)
		}
		if before := ca.Before != nil && *ca.Before == c.old.Seal; before != (name != "ended") {
			t.Errorf("%s: the key before is known: %v", name, before)
		}
	}
	strange, err := newCATest(t, store, c.now).Succeed(c.old.Seal, c.now)
	if err != nil {
		t.Fatal(err)
	}
	r := strange.Record
	r.Before = c.old.CA()
	if _, err := c.old.Open(r); !errs.Is(err, errs.Foreign) {
		t.Errorf("took a CA that its own does not vouch for: %v", err)
	}

	if own, ahead := c.new.Ahead(); !ahead || string(own.Sealed) != string(c.next.Record.Sealed) || string(own.Certificate) != string(c.new.CA()) {
		t.Errorf("%+v, %v", own, ahead)
	}
	for record, a := range c.records {
		if _, ahead := knowing(t, c.new, a).Ahead(); ahead != (a == nil) {
			t.Errorf("%s: ahead is %v", record, ahead)
		}
	}
	key, csr, err := c.new.Request()
	if err != nil {
		t.Fatal(err)
	}
	late, err := c.old.SignOwn(c.first, csr, c.now, topology.Time{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.new.Renewed(late, key); !errs.Is(err, errs.Unavailable) {
		t.Errorf("went back to the old CA: %v", err)
	}

	// After the next replacement, the certificates of the first successor are invalid.
	third, err := c.next.CA.Succeed(c.next.Seal, c.now)
	if err != nil {
		t.Fatal(err)
	}
	id := renewed(t, c.new, third.Record, c.now)
	if p, err := id.Verify(shown(t, c.new), c.now); err != nil {
		t.Errorf("%+v, %v", p, err)
	}
	if p, err := id.Verify(shown(t, c.old), c.now); err == nil {
		t.Errorf("the CA before the last is trusted: %+v", p)
	}
	if k := knowing(t, id, c.records["changing"]); !k.change.ahead {
		t.Error("the second CA passes for newer than the third")
	}
}
