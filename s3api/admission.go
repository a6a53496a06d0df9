package s3api

import (
	"hash/maphash"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/s3api/wire/routing"
	"cairn/s3api/wire/s3err"
)

// partyID identifies an address, an account or a user. It is a hash with a random seed, and too long to collide.
type partyID uint64

// Shares: a client can use at most this many times what is still free. So a single client gets nearly all capacity, two
// that want everything get nearly half each, and a new one finds capacity whatever the others use. All clients may come
// from one address, that of a proxy, so an address can use more than an account. Both can use more than all anonymous
// clients together.
const (
	addressShare   = 32
	accountShare   = routing.AccountShare
	anonymousShare = routing.AnonymousShare
)

// WaitingPerWorking is how many requests can wait for their clients for each one that can be at work, by default.
const WaitingPerWorking = 8

// admission counts the requests in progress. A request is at work while the store has something to do for it. It waits
// while its body arrives or its response is sent. That takes as long as the client likes, so a waiting request uses no
// place that others could work in. It uses memory of the store only for the bytes that have arrived (package chunkio).
type admission struct {
	workMax, allMax int64
	seed            maphash.Seed
	total           atomic.Uint64 // of all: those at work, and from bit 32 on those that wait

	mu      sync.Mutex
	byParty map[partyID]uint64 // counts like total, only of parties with a request in progress

	unread unreadCalls
}

const (
	atWork  uint64 = 1
	waiting uint64 = 1 << 32
)

func newAdmission(workMax, allMax int) *admission {
	return &admission{workMax: int64(workMax), allMax: int64(allMax), seed: maphash.MakeSeed(), byParty: map[partyID]uint64{}}
}

// counts returns the number of requests at work, and of all requests.
func counts(v uint64) (work, all int64) {
	work = int64(v & (waiting - 1))
	return work, work + int64(v>>32)
}

// running returns the number of all requests in progress.
func (c *admission) running() int64 {
	_, all := counts(c.total.Load())
	return all
}

// dense reports whether other requests may soon be rejected for lack of capacity.
func (c *admission) dense() bool { return c.running() > c.allMax/2 }

// add changes the counts of a party, and returns the new ones.
func (c *admission) add(party partyID, delta uint64) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	v := c.byParty[party] + delta
	if v == 0 {
		delete(c.byParty, party)
	} else {
		c.byParty[party] = v
	}
	return v
}

// party returns the ID of a client. kind separates addresses, accounts and users.
func (c *admission) party(kind byte, name string) partyID {
	return partyID(maphash.String(c.seed, name) + uint64(kind))
}

// addressParty returns the party of a request's RemoteAddr.
func (c *admission) addressParty(remote string) partyID { return c.party('@', iam.Network(remote)) }

// ticket is a request's entry in the admission counts. It belongs to the request's goroutine.
type ticket struct {
	admission *admission
	state     uint64     // atWork, waiting, or 0: no place
	of        [3]partyID // address, account and user
	n         int        // number of parties that it counts for
	unproven  bool       // see joinUnread
}

// acquire takes a place at work.
func (s *ticket) acquire(c *admission) {
	*s = ticket{admission: c, state: atWork}
	c.total.Add(atWork)
}

// join also counts the request for a party, and reports whether that party can have it.
func (s *ticket) join(party partyID, share int64) bool {
	c := s.admission
	myWork, mine := counts(c.add(party, s.state))
	s.of[s.n] = party
	s.n++
	work, all := counts(c.total.Load())
	return fits(myWork, c.workMax-work+1, share) && fits(mine, c.allMax-all+1, share)
}

// joinUser also counts the request for a user of the account that it has joined last. As in routing.Budget, the user's
// other requests count twice, so that the user leaves places for the rest of the account.
func (s *ticket) joinUser(party partyID) bool {
	c := s.admission
	myWork, mine := counts(c.add(s.of[s.n-1], 0) + c.add(party, s.state) - s.state)
	s.of[s.n] = party
	s.n++
	work, all := counts(c.total.Load())
	return fits(myWork, c.workMax-work+1, accountShare) && fits(mine, c.allMax-all+1, accountShare)
}

// undoJoin reverses the last join.
func (s *ticket) undoJoin() {
	s.n--
	s.admission.add(s.of[s.n], -s.state)
}

// fits reports whether a party can use mine of a room. free is what was free without its last addition.
func fits(mine, free, share int64) bool { return free > 0 && mine <= share*free }

func (s *ticket) move(to uint64) {
	if s.state == to || s.state == 0 {
		return
	}
	delta := to - s.state
	s.state = to
	s.admission.total.Add(delta)
	for _, p := range s.of[:s.n] {
		s.admission.add(p, delta)
	}
}

// wait marks the request as waiting for its client.
func (s *ticket) wait() { s.move(waiting) }

// work marks the request as at work. It never waits for a place, because the request may hold what others wait for.
func (s *ticket) work() { s.move(atWork) }

// release releases the place.
func (s *ticket) release() {
	s.move(0)
	s.n = 0
}

// joinAccount counts the request for its caller, as soon as that is known. A form that was not read yet counts as
// anonymous.
func (q *request) joinAccount() error {
	for q.unproven = false; q.n > 1; { // anonymous so far
		q.undoJoin()
	}
	if q.held.Size() > 0 { // its document now counts for the caller
		q.held.Take(q.h.documents, q.caller(), 0)
		q.decoded.Take(q.h.decoded, q.caller(), 0)
	}
	party, share := q.accountParty()
	if user := q.acct.Identity.FairShareUser(); !q.join(party, share) || user != "" && !q.joinUser(q.h.admission.party('/', user)) {
		return s3err.New(s3err.SlowDown, "")
	}
	return nil
}

func (q *request) accountParty() (party partyID, share int64) {
	if q.acct.ID == "" {
		return q.h.admission.party('?', ""), anonymousShare
	}
	return q.h.admission.party('#', q.acct.ID), accountShare
}

// caller returns the party for which the request's memory is counted.
func (q *request) caller() routing.Caller {
	if q.acct.ID == "" { // calls of IAM, STS and KMS are anonymous until they are read, so one address must not take it all
		return routing.Caller{User: iam.Network(q.r.RemoteAddr)}
	}
	return routing.Caller{Account: q.acct.ID, User: q.acct.Identity.FairShareUser()}
}

// hold reserves memory for a document or a form until the request ends.
func (q *request) hold(n int64) error {
	if !q.held.TakeCapped(q.h.documents, q.caller(), n) {
		return s3err.Explain(s3err.SlowDown, "", sentenceOf(routing.NoMemory(q.h.cfg.XMLBytesMax)))
	}
	return nil
}

// holdDecoded counts the items of a document, and reserves memory for its decoded form until the request ends.
func (q *request) holdDecoded(limits *routing.Body, doc []byte) error {
	n, err := limits.Measure(doc)
	switch {
	case err == nil && q.decoded.TakeCapped(q.h.decoded, q.caller(), n):
		return nil
	case err == nil:
		return s3err.Explain(s3err.SlowDown, "", sentenceOf(routing.NoMemory(q.h.cfg.DecodedBytesMax)))
	case limits.Format == routing.XML:
		return s3err.Explain(s3err.MalformedXML, "", sentenceOf(err)).WithLimit(limits.ItemsMax, "elements")
	case limits.Format == routing.Protobuf:
		return s3err.New(s3err.InvalidRequest, sentenceOf(err))
	}
	return s3err.New(s3err.MaxMessageLengthExceeded, tooBig(err))
}

// sentenceOf returns the text of an error in the style of S3's messages.
func sentenceOf(err error) string {
	text := err.Error()
	return strings.ToUpper(text[:1]) + text[1:] + "."
}

// holdAnswer reserves the memory of a large response, which is used until the client has received the response. The
// response to a change is sent in any case.
func (q *request) holdAnswer() error {
	q.short()
	n := int64(len(q.out.B))
	if n <= routing.SmallBytes {
		return nil
	}
	listingCall := q.pageBytes > 0 && (q.op == q.h.routes.query || q.op == q.h.routes.json) // it is a POST, but changes nothing
	if q.answered.TakeCapped(q.h.answers, q.caller(), n) || (q.r.Method != http.MethodGet && !listingCall) {
		return nil
	}
	q.out.B = q.out.B[:0]
	q.short()
	if listingCall {
		return q.noMemoryForCall()
	}
	return s3err.New(s3err.SlowDown, "")
}

// slowest is how many bytes per second a client must send or receive on average after IdleTimeout, while others need
// its capacity. A phone with a bad connection reaches 2 KiB.
const slowest = 1 << 10

// tooSlow rejects a client that was slower than slowest since it began, if others may otherwise be rejected.
func (q *request) tooSlow(what string, bytes int64, began time.Time) error {
	took := time.Since(began) - q.throttle.delayed
	if took <= q.h.cfg.IdleTimeout || float64(bytes) >= slowest*took.Seconds() || !q.h.dense() {
		return nil
	}
	q.h.cfg.Logger.Warn("a slow client was cut off because others want its place", "operation", q.op.name, "bucket", q.bucket, "request", q.id,
		"client", q.r.RemoteAddr, "account", q.acct.DisplayName, "of", what, "bytes", bytes, "in", took.Round(time.Second))
	return givenUp("Your client was slower than 1 KiB a second while the server had many others.")
}

func (h *handler) dense() bool { return h.admission.dense() || h.cfg.Dense != nil && h.cfg.Dense() }

// givenUp returns the error for a client that does not send. The connection is closed, because the rest is not worth
// waiting for.
func givenUp(why string) *s3err.Error {
	return &s3err.Error{Code: s3err.RequestTimeout, Message: why, Header: []s3err.Field{{Name: "Connection", Value: "close"}}}
}
