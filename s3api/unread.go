package s3api

import (
	"container/list"
	"net/http"
	"strings"
	"sync"
	"time"

	"cairn/s3api/wire/s3err"
)

// joinUnread counts a call of IAM, STS or KMS until its body, which the signature covers, has been read. Calls with a
// signature have a share of their own, so that anonymous load does not keep them out. It is as small as the anonymous
// one, because the signature may be invented. If it is full, the calls that have withheld their bodies longest make
// room: a real client sends its body with its headers.
func (q *request) joinUnread() error {
	if q.hdr("Authorization") == "" && !strings.Contains(q.query, "X-Amz-Signature=") {
		return q.joinAccount()
	}
	c := q.h.admission
	if q.unproven = true; q.join(c.party('!', ""), anonymousShare) {
		return nil
	}
	if work, all := counts(c.total.Load()); work <= c.workMax && all <= c.allMax && c.unread.displace() {
		return nil
	}
	return s3err.New(s3err.SlowDown, "")
}

// unreadCalls are the calls with an unverified signature that wait for their bodies, the oldest first.
type unreadCalls struct {
	mu    sync.Mutex
	calls list.List // of *http.ResponseController
}

// add takes a call whose read deadline is set, and stays so until remove.
func (u *unreadCalls) add(call *http.ResponseController) *list.Element {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.calls.PushBack(call)
}

// remove also accepts a call that was displaced.
func (u *unreadCalls) remove(call *list.Element) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.calls.Remove(call)
}

// displacedPerCall is more than one, so that the calls give up places when their share shrinks.
const displacedPerCall = 2

// displace lets the oldest calls time out now, and reports whether there was one.
func (u *unreadCalls) displace() (found bool) {
	u.mu.Lock()
	defer u.mu.Unlock() // no call may end meanwhile, because its connection could begin another request
	for i := 0; i < displacedPerCall && u.calls.Len() > 0; i++ {
		call := u.calls.Remove(u.calls.Front()).(*http.ResponseController)
		found = call.SetReadDeadline(time.Now()) == nil || found
	}
	return found
}
