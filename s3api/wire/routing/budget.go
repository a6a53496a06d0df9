package routing

import "sync"

// Caller identifies the account and user to which a budget charges a request.
type Caller struct {
	Account string // "": all anonymous callers
	User    string // in the account, or the address of an anonymous caller; "": the account itself
}

// Shares: a caller can use at most this many times what is still free.
const (
	AccountShare   = 8
	AnonymousShare = 1
)

// SmallBytes is the size up to which memory also comes from a reserve, see NewMemoryBudget.
const SmallBytes = 16 << 10

// Budget is an amount of memory or a number of slots that callers share. An account can use only a multiple of what is
// still free, so it always leaves something for other accounts. What the asking user already has counts twice, so a
// user also leaves something for the other users of the account.
type Budget struct {
	max, reserve, share int64

	mu       sync.Mutex
	used     int64
	byCaller map[Caller]int64 // only callers that have something; without User: the total of an account
}

// NewMemoryBudget returns a budget of bytes. An additional eighth is for small documents, so that large ones
// cannot keep them out.
func NewMemoryBudget(bytes int64) *Budget {
	return &Budget{max: bytes, reserve: bytes / 8, share: AccountShare, byCaller: map[Caller]int64{}}
}

// NewSlotBudget returns a budget of slots, of which an account gets at most half.
func NewSlotBudget(n int64) *Budget { return &Budget{max: n, share: 1, byCaller: map[Caller]int64{}} }

// Used returns how much all callers have.
func (b *Budget) Used() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// add changes what a caller has. The caller holds mu.
func (b *Budget) add(p Caller, n int64) {
	if b.byCaller[p] += n; b.byCaller[p] == 0 {
		delete(b.byCaller, p)
	}
	if p.User != "" {
		b.add(Caller{Account: p.Account}, n)
	} else {
		b.used += n
	}
}

// Lease is the part of one budget that a request has. The zero value has nothing.
type Lease struct {
	budget *Budget
	caller Caller
	n      int64
}

// Take adds n to the lease, and reports whether the caller can have that. It never waits. If the caller has changed,
// because the caller is now known, the entire lease counts for the new one.
func (l *Lease) Take(b *Budget, p Caller, n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if l.n > 0 && l.caller != p {
		b.add(l.caller, -l.n)
		b.add(p, l.n)
	}
	l.budget, l.caller = b, p
	free, share, mine := b.max-b.used, b.share, b.byCaller[Caller{Account: p.Account}]+n
	if p.Account == "" {
		share = AnonymousShare
	}
	if n <= SmallBytes {
		free += b.reserve
	}
	fits := n <= free
	if n > SmallBytes && mine > l.n+n {
		free -= n // or one large step could take all that is left; a single request of an account may
	}
	if p.User != "" {
		mine += b.byCaller[p]
	}
	if n > 0 && (!fits || mine > share*free) {
		return false
	}
	b.add(p, n)
	l.n += n
	return true
}

// TakeCapped is Take for memory that a request may need although the budget is smaller. The lease counts with at most
// three quarters of the budget. So such a request succeeds, but never together with another one.
func (l *Lease) TakeCapped(b *Budget, p Caller, n int64) bool {
	return l.Take(b, p, max(0, min(n, b.max/4*3-l.n)))
}

// Size returns how much the lease has.
func (l *Lease) Size() int64 { return l.n }

// Release returns everything to the budget.
func (l *Lease) Release() {
	if l.n == 0 {
		return
	}
	l.budget.mu.Lock()
	defer l.budget.mu.Unlock()
	l.budget.add(l.caller, -l.n)
	l.n = 0
}
