// Package quota enforces the quotas of buckets and accounts at a gateway.
//
// No range knows the usage of a bucket, so each gateway keeps a ledger for each quota under which it writes: the last
// sum of the counters, plus everything that it has committed since that reading began, plus its commits in progress.
// This is never less than the truth, except for what other gateways have added since. A write that fits costs no
// request. Only a sum that is newer than the write can reject it, so deletes make room immediately.
//
// A body also holds what it will add while it is received. That keeps later writes out, so that parallel uploads cannot
// fill the drives before their commits are rejected.
//
// Nothing is stored. After a start, the first write waits for a sum. Buckets without writes cause no work.
package quota

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"cairn/s3api/objects"
	"cairn/s3api/rules/limit"
	"cairn/s3api/wire/s3err"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

const (
	// MaxAge is the age from which a sum admits no write. It determines by how much a cluster can exceed a quota.
	MaxAge = 2 * time.Second
	// refreshAge is the age from which a sum is read again in the background, so that steady writes never wait.
	refreshAge = MaxAge / 2
	// attemptsMax limits how often a write waits for others that have reserved the remaining space.
	attemptsMax = 20
	// A body that takes more than one part in this many of the remaining space reads what it replaces, although it fits.
	// Smaller ones save that request, and hold their full size.
	largeBodyParts = 16

	// The overdraft is a tenth of a quota, and at least this much.
	overdraftBytesMin   = 256 << 10
	overdraftObjectsMin = 100
)

// Source reads what the store contains.
type Source interface {
	// Usage returns the usage of the buckets from first to last, with all writes that were committed before the call.
	Usage(ctx context.Context, first, last storage.BucketID) (map[storage.BucketID]limit.Quota, error)
	// Buckets returns the buckets of an account.
	Buckets(ctx context.Context, account string) ([]storage.BucketID, error)
	// ConfigMark is metaclient.Client.ConfigMark.
	ConfigMark() (mark uint64, leased bool)
}

// Enforcer implements objects.Quotas. It is safe for concurrent use.
type Enforcer struct {
	source Source
	code   s3err.Code
	ctx    context.Context // of the readings
	cancel context.CancelFunc
	reader sync.WaitGroup

	mu      sync.Mutex
	ledgers map[scope]*ledger
	next    *reading // has not begun yet; nil: none is needed
	running bool     // readLoop is
}

// scope is a bucket or an account.
type scope struct {
	bucket  storage.BucketID
	account string
}

type ledger struct {
	scope
	sum       limit.Quota
	committed limit.Quota // here, since the reading of sum began
	reserved  limit.Quota // by commits whose outcome is not known yet
	receiving limit.Quota // by bodies whose commits have not begun
	growing   limit.Quota // the part of receiving that is not known to replace stored data
	readAt    time.Time   // when the reading of sum began; zero: there is no sum
	mark      uint64      // of the configuration at readAt. After a change, writes may have passed without a quota
	wantedAt  time.Time   // when a reading was last requested
	degraded  bool        // the last reading has failed or was too slow

	buckets     []storage.BucketID // in the scope; only readLoop uses them
	bucketsMark uint64
}

// New returns an Enforcer that rejects writes with the given code.
func New(source Source, code s3err.Code) *Enforcer {
	e := &Enforcer{source: source, code: code, ledgers: map[scope]*ledger{}}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	return e
}

// Close ends the reading in progress.
func (e *Enforcer) Close() {
	e.mu.Lock()
	e.cancel()
	e.mu.Unlock()
	e.reader.Wait()
}

// balance is the state of a ledger as a write has found it.
type balance struct {
	ledger             *ledger
	quota, sum, atMost limit.Quota
	ceiling            limit.Quota // the quota, with the overdraft if the write may use it
	entriesMax         int64       // that the ceiling of bytes allows
}

// balanceFor returns the present state. The caller holds mu.
func (l *ledger) balanceFor(w *objects.QuotaWrite, quota limit.Quota) balance {
	b := balance{ledger: l, quota: quota, ceiling: quota, sum: l.sum, atMost: l.sum.Plus(l.committed).Plus(l.reserved)}
	b.entriesMax = quota.EntriesMax()
	// Among those that have their share, the first commit wins. Logs that waited for a slow upload would be dropped.
	if !w.Reserved && !w.Overdraft {
		b.atMost = b.atMost.Plus(l.growing)
	}
	if w.Overdraft {
		b.ceiling = limit.Quota{Bytes: overdrawn(quota.Bytes, overdraftBytesMin), Objects: overdrawn(quota.Objects, overdraftObjectsMin)}
		b.entriesMax = overdrawn(b.entriesMax, overdraftObjectsMin)
	}
	return b
}

func overdrawn(quota, atLeast int64) int64 {
	if quota == 0 {
		return 0
	}
	return quota + min(max(quota/10, atLeast), math.MaxInt64-quota)
}

// Reserve implements objects.Quotas, with the errors of Admit.
func (e *Enforcer) Reserve(ctx context.Context, w objects.QuotaWrite) (release func(), err error) {
	var growth limit.Quota
	balances, err := e.await(ctx, &w, limit.Quota{}, func(balances []balance, net limit.Quota) bool {
		many := limit.Quota{Bytes: largeBodyParts * w.Adds.Bytes, Objects: largeBodyParts * w.Adds.Objects}
		if fitsAll(balances, w.Adds) && !fitsAll(balances, many) { // if it does not fit, await has read it
			if old, err := w.Replaces(); err == nil {
				net = net.Minus(old)
			}
		}
		growth = limit.Quota{Bytes: max(0, net.Bytes), Objects: max(0, net.Objects), Parts: max(0, net.Parts)}
		return e.beginReceiving(&w, balances, growth)
	})
	if err != nil {
		return nil, err
	}
	held := w.Adds
	return func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		for _, b := range balances {
			b.ledger.receiving, b.ledger.growing = b.ledger.receiving.Minus(held), b.ledger.growing.Minus(growth)
		}
		held, growth = limit.Quota{}, limit.Quota{}
	}, nil
}

// beginReceiving adds a body to its ledgers if it fits now. Overwrites may add nothing in the end, but take space until
// then, so parallel bodies must also fit into the quota by themselves.
func (e *Enforcer) beginReceiving(w *objects.QuotaWrite, balances []balance, net limit.Quota) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, b := range balances {
		others := b.ledger.receiving.Bytes
		if !b.ledger.balanceFor(w, b.quota).fits(net) || others > 0 && !fits(b.ceiling.Bytes, others, w.Adds.Bytes) {
			return false
		}
	}
	for _, b := range balances {
		b.ledger.receiving, b.ledger.growing = b.ledger.receiving.Plus(w.Adds), b.ledger.growing.Plus(net)
	}
	return true
}

// Admit implements objects.Quotas. Further errors: Unavailable if the usage is not known well enough, and Busy if
// writes in progress or with an unknown outcome have reserved the space.
//
// An overwrite reserves its full size before it reads what it replaces. So if that version is deleted meanwhile, no
// other write can take the same space.
func (e *Enforcer) Admit(ctx context.Context, w objects.QuotaWrite, commit func() error) error {
	if commit == nil {
		_, err := e.await(ctx, &w, limit.Quota{}, fitsAll)
		return err
	}
	balances, err := e.await(ctx, &w, w.Adds, fitsAll)
	if err != nil {
		return err
	}
	return e.commit(balances, w.Adds, commit)
}

// await waits until accept takes the net growth of a write. Unless it fails, the amount held stays reserved.
func (e *Enforcer) await(ctx context.Context, w *objects.QuotaWrite, held limit.Quota, accept func([]balance, limit.Quota) bool) ([]balance, error) {
	var readErr error
	for attempt := range attemptsMax {
		balances, usable := e.reserve(w, held, attempt > 0)
		net := w.Adds
		if usable && !fitsAll(balances, net) {
			old, err := w.Replaces()
			if net = net.Minus(old); err != nil {
				e.release(balances, held, limit.Quota{})
				return nil, err
			}
		}
		if usable && accept(balances, net) {
			return balances, nil
		}
		e.release(balances, held, limit.Quota{})
		if readErr != nil {
			return nil, errs.Wrap(errs.Unavailable, "quota", "", readErr)
		}
		if attempt > 0 && usable {
			if err := e.exceeded(balances, net); err != nil {
				return nil, err
			}
			retry.Sleep(ctx, rand.N(time.Duration(attempt)*20*time.Millisecond)) // random, so that one of the competing writes wins
		}
		readErr = e.awaitReading(ctx, balances)
	}
	return nil, errs.New(errs.Busy, "quota", "", "other writes have reserved the rest of the quota")
}

// reserve adds an amount to the ledgers of a write, and returns their previous state. usable reports whether
// their sums are recent enough. waited means that a reading began after the write.
func (e *Enforcer) reserve(w *objects.QuotaWrite, amount limit.Quota, waited bool) (out []balance, usable bool) {
	mark, _ := e.source.ConfigMark()
	e.mu.Lock()
	defer e.mu.Unlock()
	now, usable := time.Now(), true
	scopes := [...]scope{{bucket: w.Bucket}, {account: w.Owner}}
	for i, quota := range [...]limit.Quota{w.BucketQuota, w.AccountQuota} {
		if quota == (limit.Quota{}) {
			continue
		}
		l := e.ledgers[scopes[i]]
		if l == nil {
			l = &ledger{scope: scopes[i], wantedAt: now}
			e.ledgers[l.scope] = l
		}
		recent := now.Sub(l.readAt) < MaxAge || l.degraded
		if l.readAt.IsZero() || !recent || l.mark != mark && !waited && !l.degraded {
			usable = false
		} else if now.Sub(l.wantedAt) >= refreshAge {
			e.requestReading(l)
		}
		out = append(out, l.balanceFor(w, quota))
		l.reserved = l.reserved.Plus(amount)
	}
	return out, usable
}

// release ends a reservation, of which a part may have been committed.
func (e *Enforcer) release(balances []balance, reserved, committed limit.Quota) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, b := range balances {
		b.ledger.reserved, b.ledger.committed = b.ledger.reserved.Minus(reserved), b.ledger.committed.Plus(committed)
	}
}

// commit calls fn. A failed write also counts as committed, which the next reading corrects.
func (e *Enforcer) commit(balances []balance, reserved limit.Quota, fn func() error) error {
	err := fn()
	if errs.Is(err, errs.OutcomeUnknown) { // the command can still take effect, until its range rejects it as too late
		time.AfterFunc(storage.OutcomeRetention, func() { e.release(balances, reserved, reserved) })
	} else {
		e.release(balances, reserved, reserved)
	}
	return err
}

// fits is true for a write that adds nothing, even above the quota.
func fits(quota, used, adds int64) bool { return quota == 0 || adds <= 0 || adds <= quota-used }

func (b balance) fits(adds limit.Quota) bool {
	return fits(b.ceiling.Bytes, b.atMost.Bytes, adds.Bytes) && fits(b.ceiling.Objects, b.atMost.Objects, adds.Objects) &&
		fits(b.entriesMax, b.atMost.Entries(), adds.Entries())
}

func fitsAll(balances []balance, adds limit.Quota) bool {
	for _, b := range balances {
		if !b.fits(adds) {
			return false
		}
	}
	return true
}

// exceeded returns the client's error if the stored data alone leaves no room. The message does not reveal the usage,
// because the client may only be allowed to write.
func (e *Enforcer) exceeded(balances []balance, adds limit.Quota) error {
	const text = "The request would exceed the %s's quota of %d %s. Delete objects, old versions, delete markers or incomplete uploads." +
		" If a bucket keeps history, deleted data counts until its period ends."
	for _, b := range balances {
		kind := "bucket"
		if b.ledger.account != "" {
			kind = "account"
		}
		switch {
		case !fits(b.ceiling.Bytes, b.sum.Bytes, adds.Bytes):
			return s3err.New(e.code, fmt.Sprintf(text, kind, b.quota.Bytes, "bytes"))
		case !fits(b.ceiling.Objects, b.sum.Objects, adds.Objects):
			return s3err.New(e.code, fmt.Sprintf(text, kind, b.quota.Objects, "objects"))
		case !fits(b.entriesMax, b.sum.Entries(), adds.Entries()):
			unit := fmt.Sprintf("bytes, which allows the metadata of %d objects and parts", b.quota.EntriesMax())
			return s3err.New(e.code, fmt.Sprintf(text, kind, b.quota.Bytes, unit))
		}
	}
	return nil
}
