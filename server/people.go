package server

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"time"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/directory"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/wire/s3err"
	"cairn/server/config"
	"cairn/server/console"
	"cairn/storage/base/errs"
)

// people manages the users of the console.
type people struct {
	finder     *credentials.Finder
	identities *iam.Service
	directory  *directory.Service
	now        func() time.Time
	root       func() (accessKey, secretKey string)
	outage     *outageSessions
	leaderless func() bool // see Server.isLeaderless
}

var _ console.People = people{}

// consoleSession is how long a user stays signed in. An account itself stays signed in for at most an hour.
const consoleSession = 12 * time.Hour

// userKeyPattern matches the access keys that cairn generates. Accounts and chosen keys can have any form.
const userKeyPattern = `^AKIA[A-Z0-9]{16}$`

// SignIn implements console.People.
func (p people) SignIn(ctx context.Context, remote string, in console.SignIn) (t console.Ticket, err error) {
	if !p.hasMajority(ctx) {
		return p.signInDuringOutage(ctx, remote, in)
	}
	var who *policy.Identity
	var by string
	onlyKey := p.finder.IsConfigured(in.Name) || regexp.MustCompile(userKeyPattern).MatchString(in.Name)
	_, noKey := p.identities.Credential(ctx, in.Name)
	if onlyKey || noKey == nil {
		who, err = p.finder.SignIn(ctx, in.Name, in.Secret, remote)
		by = credentials.ByKey(in.Name, in.Secret)
	}
	if !onlyKey && errs.Is(noKey, errs.NotFound) && p.isDirectoryName(ctx, in.Name) {
		who, err = p.directory.SignIn(ctx, strings.TrimPrefix(in.Name, "ldap:"), in.Secret, remote)
		by = credentials.ByDirectory
	} else if !onlyKey && (noKey != nil || errs.Is(err, errs.AccessDenied)) {
		// A chosen access key can also be the name of a user with a password.
		login := iam.Login{User: in.Name, Password: in.Secret, NewPassword: in.NewPassword, Remote: remote}
		if account, user, of := strings.Cut(in.Name, "/"); of {
			login.Account, login.User = account, user
		}
		var proof string
		who, proof, err = p.identities.SignIn(ctx, login)
		by = credentials.ByPassword(proof)
		if refused := (*iam.Refusal)(nil); errors.As(err, &refused) {
			return t, &console.RenewError{Why: refused.Error()}
		}
	}
	if err != nil {
		return t, err
	}
	keys, until, err := p.finder.Begin(ctx, who, consoleSession, by)
	return console.Ticket{AccessKey: keys.AccessKey, Token: keys.Token, Until: until.Unix()}, err
}

// isDirectoryName reports whether the directory verifies a sign-in. It never gets the secrets of local users, who can
// also sign in while it is down. A directory user with the same name types ldap:NAME.
func (p people) isDirectoryName(ctx context.Context, name string) bool {
	if _, err := p.identities.LDAP(ctx); err != nil || strings.Contains(name, "/") {
		return false
	}
	if exists, err := p.identities.HasKey(ctx, name); err != nil || exists {
		return false
	}
	root, err := p.identities.In(config.AccountID(config.RootName))
	if err == nil {
		_, err = root.LoginProfile(ctx, name)
	}
	return errs.Is(err, errs.NotFound) || errs.Is(err, errs.InvalidArgument)
}

// SignOut implements console.People. Links that were made in the session remain valid until they expire.
func (p people) SignOut(ctx context.Context, t console.Ticket) error {
	if t.AccessKey == outageAccessKey {
		p.outage.end(func(s outageSession) bool { return s.has(t) })
		return nil
	}
	until, err := p.finder.Ends(ctx, t.AccessKey, t.Token)
	if errs.Is(err, errs.InvalidArgument) { // the session does not exist
		return nil
	}
	if err == nil {
		err = p.identities.SignOut(ctx, t.AccessKey, until, p.finder.Over)
	}
	return err
}

// Find implements console.People.
func (p people) Find(ctx context.Context, t console.Ticket) (out console.Person, err error) {
	if t.Token == "" {
		return out, errs.New(errs.AccessDenied, "console", "", "sign in first")
	}
	ended := errs.New(errs.AccessDenied, "console", "", "the session has ended: sign in again")
	if t.AccessKey == outageAccessKey {
		if out, ok := p.findDuringOutage(t); ok {
			return out, nil
		}
		return out, ended
	}
	h, err := p.finder.Find(ctx, t.AccessKey, t.Token, p.now())
	if err != nil {
		if refused := (*s3err.Error)(nil); errors.As(err, &refused) {
			return out, ended
		}
		return out, err // the store cannot determine this now
	}
	id := h.Account.Identity
	// Root needs the console most during an outage. Its session may have been signed out, so it only gets the status.
	statusOnly := id.Root && id.Account == config.AccountID(config.RootName) && !p.hasMajority(ctx)
	if !statusOnly {
		switch signedOut, err := p.identities.HasSignedOut(ctx, t.AccessKey); {
		case signedOut:
			return out, ended
		case err != nil:
			return out, console.NoMajority()
		}
	}
	out = console.Person{Keys: sigv4.Keys{AccessKey: t.AccessKey, SecretKey: h.Secret, Token: t.Token}, Name: id.Name, ARN: id.ARN, Account: h.Account.DisplayName, Root: id.Root,
		Until: time.Unix(t.Until, 0).UTC(), FairShareUser: id.FairShareUser(), StatusOnly: statusOnly}
	if _, session, of := strings.Cut(id.ARN, ":assumed-role/"); of { // the user signed in with an identity provider
		out.Name = session[strings.IndexByte(session, '/')+1:]
	}
	if out.Name == "" {
		out.Name = out.Account
	}
	return out, nil
}

// Proof implements console.People.
func (p people) Proof(ctx context.Context, t console.Ticket) (string, error) {
	if t.AccessKey == outageAccessKey {
		return "", nil // its token is in no URL
	}
	return p.finder.ConsoleProof(ctx, t.AccessKey)
}
