package credentials

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"strings"
	"time"

	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

// Limits for the duration of sessions after a sign-in. As at AWS, those of the account itself are shorter.
const (
	SessionMin        = 15 * time.Minute
	SessionMax        = 36 * time.Hour
	SessionMaxAccount = time.Hour
)

// SignIn returns the owner of an access key and its secret, for users who sign in with them. Sign-ins with a password
// use iam.Service. AccessDenied: there is no such key, the secret is wrong, or it was revoked. Busy: there were too many wrong keys
// from this address. remote is the RemoteAddr of an http.Request.
func (f *Finder) SignIn(ctx context.Context, accessKey, secret, remote string) (*policy.Identity, error) {
	return f.SignInWithProof(ctx, accessKey, remote, func(right string) bool { return subtle.ConstantTimeCompare([]byte(secret), []byte(right)) == 1 })
}

// SignInWithProof is SignIn for a client that need not send its secret. proves reports whether it knows that one.
func (f *Finder) SignInWithProof(ctx context.Context, accessKey, remote string, proves func(secret string) bool) (*policy.Identity, error) {
	if f.wrong.Refuses(remote, accessKey) {
		return nil, tooManyWrongKeys()
	}
	var h Holder
	var err error
	if a := f.configured(accessKey); a != nil {
		h = Holder{Secret: a.Secret, Account: a.holder()}
	} else {
		h, err = f.Find(ctx, accessKey, "", time.Time{})
	}
	if err != nil && !isUnknown(err) {
		return nil, err
	}
	if err != nil || !proves(h.Secret) {
		f.wrong.Count(remote, accessKey)
		return nil, errs.New(errs.AccessDenied, "sign in", "", "The access key or its secret is wrong")
	}
	if err := f.CheckOperator(ctx, accessKey); err != nil {
		return nil, err
	}
	if h.Used != nil {
		h.Used("sts")
	}
	return f.IdentityOf(h.Account), nil
}

func tooManyWrongKeys() error {
	return errs.New(errs.Busy, "sign in", "", "too many wrong keys came from this address: try again in a moment")
}

// guessPause is the time between two attempts that Delay lets pass.
const guessPause = 200 * time.Millisecond

// delayedMax limits the attempts that wait in Delay. Each holds a connection, and the last one waits for 13 seconds.
const delayedMax = 64

// Delay throttles guesses of a secret whose owner must never be locked out. If SignIn would reject the client, Delay
// waits for its turn and returns Busy. The caller can then compare the secret, but must not after any other error.
// Unavailable: too many attempts wait already.
func (f *Finder) Delay(ctx context.Context, accessKey, remote string) error {
	if !f.wrong.Refuses(remote, accessKey) {
		return nil
	}
	defer f.delayed.Add(-1)
	if f.delayed.Add(1) > delayedMax {
		return errs.Newf(errs.Unavailable, "sign in", "",
			"%d attempts are already waiting because of wrong keys: try again later, or from another address", delayedMax)
	}
	select {
	case f.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	time.Sleep(guessPause)
	<-f.turn
	return tooManyWrongKeys()
}

// ByKey identifies a sign-in with an access key, for Begin.
func ByKey(accessKey, secret string) string {
	sum := sha256.Sum256([]byte("cairn: signed in by " + accessKey + "\x00" + secret))
	return "key " + accessKey + " " + base64.RawURLEncoding.EncodeToString(sum[:12])
}

// ByPassword identifies a sign-in with a password, for Begin. iam.Service.SignIn returns the proof.
func ByPassword(proof string) string { return "password " + proof }

// ByDirectory identifies a sign-in with the password of a directory, for Begin. Only the directory knows of changes.
const ByDirectory = "directory"

// Begin creates credentials for a session of a user, or of an account itself. lasts is its duration, within the limits
// above. The session always has the current permissions of its owner, and ends with the owner. It also ends when the
// access key or password of the sign-in is changed, disabled or removed. by is ByKey or ByPassword.
func (f *Finder) Begin(ctx context.Context, who *policy.Identity, lasts time.Duration, by string) (t Temporary, until time.Time, err error) {
	longest := SessionMax
	s := &Session{Account: who.Account, From: who.UserID, Context: map[string][]string{signedInBy: {by}}}
	if who.Root {
		s.From, longest = "", SessionMaxAccount
	}
	if who.Context != nil || !who.Root && who.Type != "User" {
		return t, until, errs.New(errs.InvalidArgument, "session", who.ARN, "a session cannot create another session")
	}
	now := f.cfg.Now()
	until = now.Add(min(max(lasts, SessionMin), longest)).Truncate(time.Second)
	s.Issued, s.Until = now.Unix(), until.Unix()
	s.DeriveFrom(who)
	if err := f.BindToConfiguration(ctx, s, who); err != nil {
		return t, until, err
	}
	t, err = f.Issue(ctx, s)
	return t, time.Unix(s.Until, 0).In(now.Location()), err
}

// BindToConfiguration makes a session that comes from a key of the configuration end when that key is replaced, and
// makes the key its origin. It leaves other sessions unchanged. Call it after DeriveFrom. AccessDenied: the key was revoked.
func (f *Finder) BindToConfiguration(ctx context.Context, s *Session, who *policy.Identity) error {
	if who == nil || who.ConfiguredKey == nil {
		return nil
	}
	if err := f.checkNotRevoked(ctx, who.ConfiguredKey.AccessKey); err != nil {
		return err
	}
	origin, err := f.ConfiguredOrigin(ctx, who.ConfiguredKey)
	s.setContextKey(originKey, origin)
	s.setContextKey(signedInBy, ByKey(who.ConfiguredKey.AccessKey, who.ConfiguredKey.Secret))
	return err
}

// holdsStill returns NotFound if the access key or password of a session's sign-in has changed, and AccessDenied if it is
// a configured key that was revoked.
func (f *Finder) holdsStill(ctx context.Context, s *Session) error {
	by := s.Context[signedInBy]
	if len(by) == 0 || by[0] == ByDirectory { // most sessions of STS have no sign-in
		return nil
	}
	gone := errs.New(errs.NotFound, "session", s.From, "the access key or password of its sign-in was changed or removed")
	kind, proof, _ := strings.Cut(by[0], " ")
	if kind == "password" {
		same, err := f.cfg.Identities.IsLogin(ctx, s.From, proof)
		if err == nil && !same {
			err = gone
		}
		return err
	}
	accessKey, _, _ := strings.Cut(proof, " ")
	var secret string
	if a := f.configured(accessKey); a != nil {
		secret = a.Secret
	} else {
		c, err := f.cfg.Identities.Credential(ctx, accessKey)
		if err != nil {
			return err
		}
		secret = c.Secret
	}
	if ByKey(accessKey, secret) != by[0] {
		return gone
	}
	return f.checkNotRevoked(ctx, accessKey)
}

// Ends returns when a session ends. InvalidArgument: the store has not created the token for this access key.
func (f *Finder) Ends(ctx context.Context, accessKey, token string) (time.Time, error) {
	o, err := f.open(ctx, accessKey, token)
	if err != nil {
		return time.Time{}, err
	}
	return time.Unix(o.Until, 0).UTC(), nil
}

// Over reports whether a session that lasts until this time has ended for every node and client, whatever their clocks
// show.
func (f *Finder) Over(until time.Time) bool { return f.cfg.Time().Reached(until.Add(aheadMax)) }

func isUnknown(err error) bool { return s3err.From(err).Code == s3err.InvalidAccessKeyId }
