package iam

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/crypto/argon2"

	"cairn/storage/base/errs"
)

// Rules for passwords: the defaults of AWS for accounts without a password policy.
const (
	passwordMin   = 8   // characters
	passwordMax   = 128 // characters
	passwordKinds = 3   // out of upper case, lower case, digits and others
)

// Cost of a password check: 19 MiB and about 20 ms, as OWASP recommends for Argon2id.
const (
	argonPasses    = 2
	argonKiB       = 19 << 10
	passwordSalt   = 16 // bytes, like the next one
	passwordSum    = 32
	passwordFormat = 1 // the first byte of a digest; other formats can have another cost
)

// checkPassword rejects a password that is easy to guess.
func checkPassword(password string) error {
	violation := func(why string) error { return refuse(PasswordPolicyViolation, "%s", why) }
	n, kinds := utf8.RuneCountInString(password), [4]bool{}
	for _, r := range password {
		switch {
		case unicode.IsControl(r) || r == utf8.RuneError:
			return violation("Password has characters that can't be typed")
		case unicode.IsUpper(r):
			kinds[0] = true
		case unicode.IsLower(r):
			kinds[1] = true
		case unicode.IsDigit(r):
			kinds[2] = true
		default:
			kinds[3] = true
		}
	}
	different := 0
	for _, there := range kinds {
		if there {
			different++
		}
	}
	switch {
	case n < passwordMin || n > passwordMax:
		return violation("Password should have a length of 8 to 128 characters")
	case different < passwordKinds:
		return violation("Password should have at least three of: uppercase letters, lowercase letters, numbers, other characters")
	}
	return nil
}

// DrawPassword generates a password that users can type from paper. It has 95 bits.
func DrawPassword() string {
	for {
		s := drawSecret()
		if p := s[:4] + "-" + s[4:8] + "-" + s[8:12] + "-" + s[12:16]; checkPassword(p) == nil {
			return p
		}
	}
}

// digest returns the stored digest of a password, before it is sealed.
func digest(password string, salt []byte) []byte {
	out := append([]byte{passwordFormat}, salt...)
	return append(out, argon2.IDKey([]byte(password), salt, argonPasses, argonKiB, 1, passwordSum)...)
}

func newDigest(password string) []byte {
	salt := make([]byte, passwordSalt)
	rand.Read(salt) // never fails
	return digest(password, salt)
}

// isDigestOf compares a password with its digest in constant time. Without a digest, it computes one anyway, so that
// the response takes equally long for users without a password.
func isDigestOf(kept []byte, password string) bool {
	known := len(kept) == 1+passwordSalt+passwordSum && kept[0] == passwordFormat
	if !known {
		kept = make([]byte, 1+passwordSalt+passwordSum)
	}
	same := subtle.ConstantTimeCompare(digest(password, kept[1:1+passwordSalt]), kept) == 1
	return known && same
}

// turns limits the work for passwords, which unauthenticated clients can request. It processes one password at a time,
// for at most a quarter of one processor. Clients that send many requests only wait for their own.
type turns struct {
	once    sync.Once
	free    chan struct{}
	mu      sync.Mutex
	waiting map[string]int // by network
}

const (
	turnsOfOne = 16              // waiting requests from one network
	turnWait   = 5 * time.Second // maximum
	turnRest   = 3               // pause after the work, as a multiple of its duration
)

// take waits for a turn, which ends when the caller calls done. Busy: too many requests are waiting.
func (q *turns) take(ctx context.Context, remote string) (done func(), err error) {
	q.once.Do(func() { q.free, q.waiting = make(chan struct{}, 1), map[string]int{} })
	busy := errs.New(errs.Busy, "iam", "", "too many concurrent sign-ins: try again in a moment")
	network := strings.Clone(Network(remote))
	q.mu.Lock()
	if q.waiting[network] >= turnsOfOne {
		q.mu.Unlock()
		return nil, busy
	}
	q.waiting[network]++
	q.mu.Unlock()
	defer func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.waiting[network]--; q.waiting[network] == 0 {
			delete(q.waiting, network)
		}
	}()
	timer := time.NewTimer(turnWait)
	defer timer.Stop()
	select {
	case q.free <- struct{}{}:
	case <-timer.C:
		return nil, busy
	case <-ctx.Done():
		return nil, errs.Wrap(errs.Unavailable, "iam", "", ctx.Err())
	}
	began := time.Now()
	return func() {
		time.AfterFunc(turnRest*time.Since(began), func() { <-q.free })
	}, nil
}
