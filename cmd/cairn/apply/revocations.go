package apply

import (
	"context"
	"slices"

	"cairn/s3api/auth/iam"
	"cairn/server/admin"
)

// replay returns the mark of this file's changes of credentials. With it, the server records whose revocation a change
// is, and refuses to undo that of anyone else.
func (p *planner) replay() iam.Replay {
	return iam.Replay{Source: iam.FileSource(p.want.text("name"))}
}

// revocation returns the server's record, or the zero value.
func (p *planner) revocation(ctx context.Context, q admin.RevocationQuery) (admin.Revocation, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	q.File = p.want.text("name")
	found, err := admin.FindRevocation.Call(ctx, p.store.Admin, &q)
	if isRefused(err, 400, 403) { // the plan reports an invalid name, and the server checks the change itself
		err = nil
	}
	return found, err
}

// admission is a step that lets a user, key or password work, and so may undo a revocation.
type admission struct {
	user   entity
	at     location
	query  admin.RevocationQuery
	advice string // how to keep the revocation
	found  admin.Revocation
	replay iam.Replay // for the request; complete after checkAdmissions
}

func (p *planner) admit(user entity, at location, q admin.RevocationQuery, advice string) *admission {
	q.User = user.name
	a := &admission{user: user, at: at, query: q, advice: advice, replay: p.replay()}
	p.admissions = append(p.admissions, a)
	return a
}

// callAdmitting is call for an admission.
func (p *planner) callAdmitting(a *admission, action string, pairs ...string) {
	p.add(admitting, a.user.at, func(ctx context.Context) error {
		_, err := p.store.iam(ctx, action, slices.Concat(a.user.id, pairs, []string{iam.ReplayParameter, a.replay.Encode()})...)
		return err
	})
}

// checkAdmissions requires a confirmation for each revocation that the run would undo, except those of this file.
func (p *planner) checkAdmissions(ctx context.Context) error {
	err := forEach(ctx, p.store, "revocations", p.admissions, func(ctx context.Context, a *admission) (err error) {
		a.found, err = p.revocation(ctx, a.query)
		return err
	})
	for _, a := range p.admissions {
		switch word := "restore-" + a.found.ID; {
		case a.found.ID == "" || a.found.Own:
		case slices.Contains(a.user.want.texts("confirm"), word):
			a.replay.Confirm = a.found.ID
		default:
			p.reject(a.at, "%s: %s. To undo the revocation, add 'confirm: [%s]' to the user", a.found.Text, a.advice, word)
		}
	}
	return err
}

// planPrunedUsers enables the users that were pruned from this file, and are in it again.
func (p *planner) planPrunedUsers(ctx context.Context) error {
	users := p.want.child("users").with(nil)
	p.want["users"] = users
	for _, name := range users.keys() {
		e := p.entity(iam.KindUser, name)
		if !e.have.isTrue("disabled") || e.differs("disabled") {
			continue
		}
		switch found, err := p.revocation(ctx, admin.RevocationQuery{User: name}); {
		case err != nil:
			return err
		case !found.Own || !found.Pruned:
		case e.want.has("disabled"): // removing this line later must not enable the user
			p.report(Change{Action: "set", Path: e.at.in("disabled").String(), After: true, Note: "the user is in the file again, and stays disabled"})
			p.disableUser(e)
		default:
			users[name] = e.want.with(object{"disabled": "false"})
		}
	}
	return nil
}
