//go:build integration

package integration

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/kms"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/events/target"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/iamtest"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// damaged is a store with data of every kind, and one drive in each of three zones.
type damaged struct {
	*testing.T
	fs *memfs.Mem
	c  *core.Core
}

// picky is an event target that accepts the events of only one key.
type picky struct{}

func (picky) Send(_ context.Context, batch []target.Message) (int, error) {
	if strings.Contains(batch[0].Key, "accepted") {
		return 1, nil
	}
	return 0, errors.New("the target is away")
}

func (picky) Check(context.Context) error { return nil }
func (picky) Close() error                { return nil }

func (d *damaged) open() error {
	var err error
	d.c, err = harness.Open(d.Context(), harness.Options{
		FS: d.fs, Dir: "/data", Zones: 3, DrivesPerZone: 1, Workers: true, Log: testing.Verbose(), Config: func(c *config.Config) {
			c.LifecycleDay = time.Hour
		},
		Tune: func(t *core.Tuning) {
			t.OpenTarget = func(*metapb.SysTarget) (target.Target, error) { return picky{}, nil }
		},
	})
	d.Cleanup(d.close)
	return err
}

func (d *damaged) close() {
	if d.c != nil {
		d.must(d.c.Close())
	}
	d.c = nil
}

func (d *damaged) must(err error) { d.Helper(); testkit.Must(d, err) }

func (d *damaged) put(bucket, key string, n int, a *metapb.Attributes) {
	d.Helper()
	_, err := d.c.Objects.PutObject(d.Context(), harness.Account, &objects.PutInput{Bucket: bucket, Key: storage.Key(key), Body: harness.NewBody([]byte(strings.Repeat("x", n))), Attributes: a})
	d.must(err)
}

func (d *damaged) upload(key string, sizes ...int) (up objects.Upload, parts []objects.CompletePart) {
	d.Helper()
	up, err := d.c.Objects.CreateUpload(d.Context(), harness.Account, &objects.CreateUploadInput{Bucket: "plain", Key: storage.Key(key), Attributes: &metapb.Attributes{}})
	d.must(err)
	for i, n := range sizes {
		out, err := d.c.Objects.UploadPart(d.Context(), harness.Account, &objects.UploadPartInput{Bucket: "plain", Key: storage.Key(key), UploadID: up.ID, Number: i + 1, Body: harness.NewBody(make([]byte, n))})
		d.must(err)
		parts = append(parts, objects.CompletePart{Number: i + 1, ETag: out.ETag})
	}
	return up, parts
}

// fill stores something of every kind.
func (d *damaged) fill() {
	d.Helper()
	ctx, o := d.Context(), d.c.Objects
	for _, b := range []string{"plain", "sealed", "locked"} {
		d.must(o.CreateBucket(ctx, harness.Account, b, objects.BucketOptions{Region: "us-east-1", Encrypted: b == "sealed", ObjectLock: b == "locked"}))
	}
	for _, n := range []int{10, 5000, 300_000} {
		d.put("plain", fmt.Sprint("plain", n), n, &metapb.Attributes{Tags: []*metapb.KV{{Name: "a", Value: "b"}}})
		d.put("sealed", fmt.Sprint("sealed", n), n, &metapb.Attributes{})
	}
	d.must(o.SetHistory(ctx, "plain", 30))
	d.put("plain", "plain10", 10, &metapb.Attributes{})
	d.put("locked", "held", 2000, &metapb.Attributes{LegalHold: true})
	d.must(o.PutBucketVersioning(ctx, harness.Account, "plain", true))
	d.put("plain", "plain5000", 6000, &metapb.Attributes{})
	up, parts := d.upload("parts", storage.PartBytesMin, 7000)
	_, err := o.CompleteUpload(ctx, harness.Account, &objects.CompleteInput{Bucket: "plain", Key: "parts", UploadID: up.ID, Parts: parts})
	d.must(err)
	d.upload("uploading", 9000)
	rule := &metapb.LifecycleRule{Id: "r", Filter: &metapb.LifecycleFilter{Prefix: "none/"}, Transitions: []*metapb.LifecycleTransition{{Days: 1, StorageClass: "GLACIER"}}}
	d.must(o.PutBucketLifecycle(ctx, harness.Account, "plain", &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{rule}}))
	d.identities()
	d.events()
	_, err = d.c.Splits.Split(ctx, topology.FirstRange, topology.Pos{Bucket: 4})
	d.must(err)
}

// identities creates a user with everything that a user can have, and encryption keys.
func (d *damaged) identities() {
	d.Helper()
	ctx := d.Context()
	root := config.AccountID("root")
	dir, err := d.c.Identities.In(root)
	d.must(err)
	p, err := dir.CreatePolicy(ctx, "readers", "", "", iamtest.ReadPhotos, nil)
	d.must(err)
	for kind, name := range map[iam.Kind]string{iam.KindUser: "ann", iam.KindGroup: "team"} {
		_, err := dir.Create(ctx, iam.Entity{Kind: kind, Name: name})
		d.must(err)
	}
	_, _, err = dir.CreateKey(ctx, "ann")
	d.must(err)
	_, err = dir.CreateLogin(ctx, "ann", "Correct-Horse-7", false)
	d.must(err)
	_, err = dir.CreateProvider(ctx, iam.OIDC{URL: "https://id.example.com/x", ClientIDs: []string{"cairn"}})
	d.must(err)
	d.must(errors.Join(dir.AddToGroup(ctx, "team", "ann"), dir.Attach(ctx, iam.KindGroup, "team", p.ARN()), dir.SetAlias(ctx, "acme"),
		d.c.Identities.PutPublicAccessBlock(ctx, root, &policy.PublicAccessBlock{BlockPublicAcls: true})))
	arn, err := d.c.Keys.Find(ctx, kms.Caller{Account: root, Action: "kms:GenerateDataKey"}, "")
	d.must(err)
	acct := objects.Account{ID: root}
	d.must(d.c.Objects.CreateBucket(ctx, acct, "root", objects.BucketOptions{Region: "us-east-1"}))
	_, err = d.c.Objects.PutObject(ctx, acct, &objects.PutInput{Bucket: "root", Key: "kms", Body: harness.NewBody(make([]byte, 3000)), Attributes: &metapb.Attributes{},
		Encryption: &objects.EncryptionInput{Mode: metapb.Encryption_SSE_KMS, Master: arn}})
	d.must(err)
}

// events leaves events that wait for a target, and one that was rejected. The restore of an archived object will cause
// more.
func (d *damaged) events() {
	d.Helper()
	ctx := d.Context()
	d.must(d.c.Events.AddTarget(ctx, &metapb.SysTarget{Name: "in", Kind: "webhook", Settings: []*metapb.KV{{Name: "url", Value: "http://127.0.0.1:1/"}}}, nil, false))
	rule := &metapb.NotificationRule{Id: "all", Kind: metapb.NotificationRule_KIND_QUEUE, Arn: "arn:aws:sqs:::in", Events: []string{"s3:ObjectCreated:*", "s3:ObjectRestore:*"}}
	d.must(d.c.Objects.PutBucketNotification(ctx, harness.Account, "locked", &metapb.NotificationConfig{Rules: []*metapb.NotificationRule{rule}}))
	d.put("locked", "refused", 100, &metapb.Attributes{})
	d.put("locked", "accepted", 100, &metapb.Attributes{})
	time.Sleep(time.Minute)
	d.put("locked", "waits", 100, &metapb.Attributes{StorageClass: "GLACIER"})
	_, err := d.c.Objects.RestoreObject(ctx, harness.Account, objects.VersionRef{Bucket: "locked", Key: "waits"}, objects.RestoreRequest{Days: 10, Tier: "Bulk"})
	d.must(err)
}

// last leaves rows that background work would remove immediately: garbage, an aborted upload, a chunk that lacks a
// shard.
func (d *damaged) last() {
	d.Helper()
	ctx := d.Context()
	up, _ := d.upload("aborted", 8000)
	d.put("sealed", "deleted", 5000, &metapb.Attributes{})
	_, err := d.c.Objects.DeleteObject(ctx, harness.Account, "sealed", objects.DeleteItem{Key: "deleted"})
	d.must(errors.Join(err, d.c.Objects.AbortUpload(ctx, harness.Account, "plain", "aborted", up.ID)))
}

// stateRow is a row of a drive's state store.
type stateRow struct{ kind, key, value string }

// state opens the state store of a drive, while the store is closed.
func (d *damaged) state(zone string, fn func(db *pebble.DB)) {
	d.Helper()
	dir := "/data/zone-" + zone + "/drive-1"
	readable, err := harness.Readable(d.fs, "/data", []string{dir})
	d.must(err)
	db, err := pebble.Open(dir+"/state", &pebble.Options{FS: readable, Logger: quiet{}})
	d.must(err)
	fn(db)
	d.must(errors.Join(db.Flush(), db.Close()))
}

type quiet struct{}

func (quiet) Infof(string, ...any)  {}
func (quiet) Errorf(string, ...any) {}
func (quiet) Fatalf(format string, args ...any) {
	panic(fmt.Sprintf(format, args...))
}

func (d *damaged) rows(zone string) (all []stateRow) {
	d.Helper()
	d.state(zone, func(db *pebble.DB) {
		it, err := db.NewIter(nil)
		d.must(err)
		for it.First(); it.Valid(); it.Next() {
			all = append(all, stateRow{kindOf(it.Key()), string(it.Key()), string(it.Value())})
		}
		d.must(it.Close())
	})
	return all
}

// kindOf names the kind of a row of a state store.
func kindOf(key []byte) string {
	switch {
	case key[0] == 'S' && key[1] == 'i':
		kind, rest, _ := strings.Cut(string(key[2:]), "/")
		if kind == "kms" {
			kind += "/" + rest[:1]
		}
		return "identity " + kind
	case key[0] == 'S':
		return "system " + string(key[1])
	case key[0] == 'G':
		return "group " + string(key[9])
	case key[0] == 1:
		return "replica " + string(key[9])
	}
	return "range " + string(key[0])
}

// stateKind is what a check reports when a row of a kind is damaged or missing in all replicas.
type stateKind struct {
	row     string // part of the key of the row that is used; "": the first row
	garbled string // in the report, or in the error with which the store refuses to start
	missing string // the same
	// harmless is the reason why nothing is found without the row.
	harmless string
	// elsewhere names the test that damages such rows, because this store has none.
	elsewhere string
	all       bool // rows of the kind are damaged together, because it is random which of them matter
}

const (
	heals     = "it is written again at the start"
	expires   = "it only lives for a while, and nothing refers to it"
	untraced  = "without the row it looks as if there never was one"
	stopped   = "cannot be read" // a damaged row stops the replicas that read it
	noName    = "names no bucket"
	emptyMark = "-" // the key contains everything, and the value is never read
)

// stateKinds returns all kinds of rows that a single-node store has. A new kind needs a line here that says what
// reports a missing row.
func stateKinds() map[string]stateKind {
	return map[string]stateKind{
		"group b": {garbled: "child range", missing: "does not know group"},
		"group c": {garbled: "counter", missing: "the counter is wrong"},
		"group d": {garbled: stopped, missing: stopped},
		"group f": {elsewhere: "rangestate.TestExamineReplication"},
		"group g": {garbled: "a row of kind 'g'", harmless: "scrub removes what it names as orphans"},
		"group h": {elsewhere: "rangestate.TestExamine", harmless: "the next check writes it again"},
		"group i": {elsewhere: "rangestate.TestExamineReplication"},
		"group l": {garbled: "event log", missing: "event log"},
		"group m": {elsewhere: "rangestate.TestMergeIsDecidedOnce", harmless: "it is read only until the merge is settled"},
		"group n": {elsewhere: "rangestate.TestExamineMergedOutboxes"},
		"group p": {garbled: "event target", missing: "event target in"},
		"group q": {garbled: "event counter", missing: "event target in"},
		"group r": {elsewhere: "rangestate.TestExamineReplication"},
		"group s": {elsewhere: "rangestate.TestExamine", harmless: "expiry begins again with the first row"},
		"group t": {garbled: "no leader", harmless: heals},
		"group w": {elsewhere: "rangestate.TestExamineReplication"},
		"group x": {garbled: "undeliverable event", missing: "event target in"},
		"range x": {garbled: "a row of kind 'x'", missing: "1 versions in history"},
		"range a": {elsewhere: "imports.TestLostAliasIsReportedByVerify"},
		"range b": {garbled: "a row of kind 'b'", missing: "has lost the bucket's row"},
		"range c": {row: "plain300000", garbled: `plain/"plain300000": a row of kind 'c'`, missing: `plain/"plain300000": no replica has its row`},
		"range d": {garbled: "a row of kind 'd'", missing: ""}, // the parts belong to nothing, or a replica that came to the command again has the row,
		"range e": {garbled: "a row of kind 'e'", harmless: untraced},
		"range h": {elsewhere: "rangestate.TestExamineReplication", harmless: untraced},
		"range i": {elsewhere: "imports.TestLostAliasIsReportedByVerify", harmless: untraced},
		"range k": {garbled: "", harmless: expires},
		"range m": {garbled: "a row of kind 'm'", missing: "its manifest lists 0 parts"},
		"range n": {garbled: "a row of kind 'n'", missing: "the null version is not found"},
		"range o": {garbled: "", harmless: expires},
		"range p": {row: "parts", garbled: "a row of kind 'p'", missing: "has no row: its bytes are lost"},
		"range r": {elsewhere: "TestRepairRows", harmless: "the chunk that it names is reported, and scrub repairs it"},
		"range u": {garbled: "a row of kind 'u'", missing: "1 uploads in progress"},
		"range v": {garbled: "a row of kind 'v'", missing: "1 noncurrent versions"},
		"range z": {garbled: "event 0", missing: "event log"},

		"identity a": {garbled: "identity a/", missing: "a/"}, "identity b": {garbled: "identity b/", harmless: untraced}, "identity e": {garbled: "identity e/", missing: "e/"},
		"identity g": {garbled: "identity g/", missing: "g/"}, "identity k": {garbled: "identity k/", missing: "k/"}, "identity l": {garbled: "identity l/", missing: "l/acme"},
		"identity n": {garbled: "identity n/", missing: "n/"}, "identity o": {garbled: "identity o/", missing: "1 of the kind provider"}, "identity p": {garbled: "identity p/", missing: "p/"},
		"identity s": {garbled: "identity s", missing: "s: the row is missing"}, "identity u": {garbled: "identity u/", missing: "u/"}, "identity w": {garbled: "identity w/", harmless: untraced},
		"identity x":     {garbled: "identity x/", missing: "x/"},
		"identity kms/a": {garbled: "kms/a/", missing: "kms/a/"}, "identity kms/b": {garbled: "kms/b/", missing: "its data key cannot be decrypted"},
		"identity kms/k": {garbled: "kms/k/", missing: "kms/k/"}, "identity kms/r": {garbled: "kms/ring", missing: "kms/ring"},
		"identity origins": {garbled: "identity origins/", missing: "origins/", all: true},
		"identity usage":   {garbled: "usage/", harmless: untraced},

		"system a": {elsewhere: "sysstate.TestCheck"}, "system i": {elsewhere: "identities"}, "system k": {elsewhere: "sysstate.TestCheck"}, "system m": {elsewhere: "sysstate.TestCheck"},
		"system u": {elsewhere: "sysstate.TestCheck"},
		"system b": {garbled: "bucket 1", missing: "bucket 1"},
		"system c": {garbled: "no leader", harmless: heals},
		"system d": {garbled: `row "Sd`, harmless: heals},
		"system e": {garbled: "event target in", harmless: "an operator may have removed the target by force"},
		"system f": {garbled: emptyMark, missing: "mark of event target"},
		"system g": {garbled: `row "Sg`, missing: "metadata group 1"},
		"system h": {elsewhere: "sysstate.TestCheck", harmless: untraced},
		"system l": {garbled: emptyMark, missing: "mark of lifecycle rules"},
		"system n": {garbled: noName, missing: "name of bucket"},
		"system o": {garbled: noName, missing: "owner of bucket"},
		"system p": {all: true, garbled: `row "Sp`, missing: "which is not known"},
		"system r": {garbled: "outcome", missing: "would run twice"},
		"system v": {elsewhere: "sysstate.TestCacheReadsEverythingIfChangesAreUnknown", harmless: "nodes read the whole topology"},
		"system s": {garbled: `row "Ss`, missing: "the store is not initialised"},
		"system t": {garbled: emptyMark, missing: "age of outcome"},
	}
}

// TestEveryKindOfRowIsDamaged checks that stateKinds is complete. It reads the kinds of rows from the code that defines
// their keys.
func TestEveryKindOfRowIsDamaged(t *testing.T) {
	tier.Integration(t)
	n := 0
	for _, c := range []struct{ file, pattern, prefix string }{
		{"../../cluster/meta/rangestate/keys.go", `(?m)^\tkind\w+ +byte = '(\w)'`, "range "},
		{"../../cluster/meta/rangestate/keys.go", `(?m)^\tsub\w+ +byte = '(\w)'`, "group "},
		{"../../cluster/meta/sysstate/keys.go", `(?m)^\tkind\w+ += '(\w)'`, "system "},
	} {
		text, err := os.ReadFile(c.file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(c.pattern).FindAllSubmatch(text, -1) {
			kind := c.prefix + string(m[1])
			if _, ok := stateKinds()[kind]; !ok && kind != "range G" { // the prefix of group rows
				t.Errorf("stateKinds has no line for rows of the kind %q", kind)
			}
			n++
		}
	}
	if n < 40 {
		t.Errorf("only %d kinds of rows were found", n)
	}
}

// base returns the store with which all damage tests begin, and the rows of a drive.
func base(t *testing.T) (fs *memfs.Mem, rows map[string][]stateRow) {
	for range 5 { // in about one of a hundred stores, these short-lived rows are gone before it is closed
		if fs, rows = tryBase(t); t.Failed() || len(rows["range d"]) > 0 && len(rows["group g"]) > 0 {
			break
		}
	}
	return fs, rows
}

func tryBase(t *testing.T) (fs *memfs.Mem, rows map[string][]stateRow) {
	bubble.Test(t, func(t *testing.T) {
		d := &damaged{T: t, fs: memfs.New()}
		d.must(d.open())
		d.fill()
		time.Sleep(time.Minute)
		if rep, err := d.c.Checker.Verify(t.Context(), false, nil); err != nil || rep.Found > 0 {
			t.Fatalf("a sound store: %v, %v", err, rep.Problems)
		}
		d.last()
		time.Sleep(200 * time.Millisecond)
		caughtUp(t, d.c)  // a replica that lags would write rows again that are damaged below
		d.c.Garbage = nil // a stop would collect the garbage, whose rows are damaged below
		d.close()
		rows = map[string][]stateRow{}
		for _, r := range d.rows("a") {
			if !strings.HasPrefix(r.kind, "replica ") { // multiraft's own: a replica that lost one is replaced
				rows[r.kind] = append(rows[r.kind], r)
			}
		}
		fs = d.fs.KillClone()
	})
	return fs, rows
}

// damage removes a row from the state stores of some drives, or garbles it.
func (d *damaged) damage(r stateRow, garble bool, zones ...string) {
	d.Helper()
	for _, zone := range zones {
		d.state(zone, func(db *pebble.DB) {
			if garble {
				d.must(db.Set([]byte(r.key), []byte("\xff"+r.value), nil))
			} else {
				d.must(db.Delete([]byte(r.key), nil))
			}
		})
	}
}

// TestDamagedRows damages a row of each kind in all replicas. Verify must name it or report what clients miss, and
// status must no longer call the store healthy.
func TestDamagedRows(t *testing.T) {
	tier.Integration(t)
	fs, rows := base(t)
	if t.Failed() {
		return
	}
	for kind := range rows {
		if _, ok := stateKinds()[kind]; !ok {
			t.Errorf("stateKinds has no line for rows of the kind %q", kind)
		}
	}
	for kind, k := range stateKinds() {
		if k.elsewhere != "" {
			continue
		}
		i := slices.IndexFunc(rows[kind], func(r stateRow) bool { return strings.Contains(r.key, k.row) })
		if i < 0 {
			t.Errorf("the store has no row of the kind %q", kind)
			continue
		}
		for _, garble := range []bool{false, true} {
			want := k.missing
			if garble {
				want = k.garbled
			}
			if want == emptyMark || !garble && k.harmless != "" {
				continue
			}
			t.Run(fmt.Sprintf("%s garbled %v", kind, garble), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					d := &damaged{T: t, fs: fs.KillClone()}
					which := rows[kind][i : i+1]
					if k.all {
						which = rows[kind]
					}
					for _, r := range which {
						d.damage(r, garble, "a", "b", "c")
					}
					if err := d.open(); err != nil {
						// Replicas that read the row have stopped, and so has their group.
						if text := err.Error(); !strings.Contains(text, want) && !strings.Contains(text, "of the metadata finds no leader") {
							t.Errorf("it does not start, and says %v, not %q", err, want)
						}
						return
					}
					time.Sleep(time.Minute) // background work meets the damage
					rep, err := d.c.Checker.Verify(t.Context(), false, nil)
					// A replica that has read a damaged row has stopped, and reports which row.
					text, row := fmt.Sprint(rep.Problems), fmt.Sprintf("row %q", rows[kind][i].key)
					garbled := func(zone string) bool {
						return slices.ContainsFunc(d.rows(zone), func(r stateRow) bool { return r.key == rows[kind][i].key && strings.HasPrefix(r.value, "\xff") })
					}
					if garble && err == nil && rep.Found == 0 {
						d.close()
						if !garbled("a") {
							return // a command that came after the last flush wrote or removed the row again
						}
						t.Errorf("no %q", want)
						return
					}
					if r := d.c.Status(t.Context()).Redundancy; r.Whole || len(r.Faults) == 0 {
						t.Errorf("status calls the store healthy, want a fault after verify has reported %v (%v)", rep.Problems, err)
					}
					if err == nil && rep.Found > 0 && (strings.Contains(text, want) || garble && strings.Contains(text, row)) {
						return
					}
					// Replicas flush at different times, so such a command may have repaired only some of them.
					d.close()
					a, b, c := garbled("a"), garbled("b"), garbled("c")
					if partly := garble && (a != b || b != c); err != nil || !partly || !strings.Contains(text, "holds other rows than others") {
						t.Errorf("%v, no %q in %v; still garbled: %v, %v, %v", err, want, rep.Problems, a, b, c)
					}
				})
			})
		}
	}
}

// TestDamagedReplica damages a row of each kind in one replica. verify --repair, or earlier background work, must
// replace it with a good copy.
func TestDamagedReplica(t *testing.T) {
	tier.Integration(t)
	fs, rows := base(t)
	for _, kind := range slices.Sorted(maps.Keys(rows)) {
		zones := []string{"b"}
		if strings.HasPrefix(kind, "system ") && strings.ContainsAny(kind[7:], "dgps") {
			zones = []string{"a", "b", "c"} // a start needs these rows, and may read them from any copy
		}
		for i := range 2 * len(zones) {
			garble, zone := i%2 == 1, zones[i/2]
			t.Run(fmt.Sprintf("%s garbled %v in %s", kind, garble, zone), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					d := &damaged{T: t, fs: fs.KillClone()}
					r := rows[kind][0]
					d.damage(r, garble, zone)
					d.must(d.open())
					time.Sleep(time.Minute)
					if _, err := d.c.Checker.Verify(t.Context(), true, nil); err != nil {
						t.Error(err)
					}
					if rep, err := d.c.Checker.Verify(t.Context(), false, nil); err != nil || rep.Found > 0 {
						t.Errorf("after the repair: %v, %v", err, rep.Problems)
					}
					if r := d.c.Status(t.Context()).Redundancy; len(r.Faults) > 0 {
						t.Errorf("after the repair: %v", r.Faults)
					}
				})
			})
		}
	}
}
