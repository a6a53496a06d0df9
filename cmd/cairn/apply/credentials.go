package apply

import (
	"context"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/iamapi"
	"cairn/server/admin"
)

func (p *planner) disableUser(e entity) {
	for id := range e.have.child("keys") {
		p.keepOwnKey(e.at, id)
	}
	replay := p.replay()
	replay.Prune = e.want == nil
	p.add(restricting, e.at, func(ctx context.Context) error {
		return admin.DisableUser.Call(ctx, p.store.Admin, admin.UserSelector{Name: e.name, Replay: replay.Encode()})
	})
}

// keepOwnKey rejects a change of an access key after which the run could not finish.
func (p *planner) keepOwnKey(at location, id string) {
	if id == p.store.Admin.AccessKey {
		p.reject(at, "this would revoke the key that applies the file: use other credentials")
	}
}

// sessionsNote returns the note for a key that stops working.
func sessionsNote(user entity) string {
	if user.after().isTrue("disabled") {
		return ""
	}
	return "its sessions and share links end too; if the key has leaked, revoke it"
}

// secretCheck is the comparison of a secret key with the store's.
type secretCheck struct {
	user    entity
	spec    admin.UserKeySpec
	differs bool
	refusal error
}

// staysInactive reports whether the key is inactive when it gets its secret. A later step may activate it.
func (c *secretCheck) staysInactive() bool {
	return c.spec.Disabled || c.user.have.child("keys").child(c.spec.AccessKey).isTrue("disabled")
}

const keyAdvice = "give the key a new secret, or remove it from the file"

func (p *planner) planCredentials(ctx context.Context) error {
	var checks []*secretCheck
	owners := map[string]string{}
	for _, name := range p.want.child("users").keys() {
		e := p.entity(iam.KindUser, name)
		p.planUserState(e)
		keys := e.want.child("keys")
		if len(keys) > iam.KeysMax {
			p.reject(e.at.in("keys"), "a user can have %d keys: remove the others", iam.KeysMax)
			continue
		}
		for _, id := range keys.keys() {
			if owners[id] != "" {
				p.reject(e.at.in("keys", id), "user %q has the same access key: choose another one", owners[id])
			}
			owners[id] = name
			secret, err := p.file.secret(keys.child(id).child("secret"), !e.have.child("keys").has(id))
			if p.check(e.at.in("keys", id, "secret"), err) && secret != "" {
				spec := admin.UserKeySpec{User: name, AccessKey: id, SecretKey: secret, Disabled: keys.child(id).isTrue("disabled"), Plan: true}
				spec.Replay = p.replay().Encode()
				checks = append(checks, &secretCheck{user: e, spec: spec})
			}
		}
	}
	err := forEach(ctx, p.store, "keys", checks, func(ctx context.Context, c *secretCheck) error {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		result, err := admin.PutUserKey.Call(ctx, p.store.Admin, &c.spec)
		if isRefused(err, 400, 409) {
			c.refusal, err = err, nil
		}
		c.differs = result.Differs
		return err
	})
	for _, c := range checks {
		at := c.user.at.in("keys", c.spec.AccessKey)
		if !p.check(at, c.refusal) || !c.differs {
			continue
		}
		change, when := Change{Action: "create", Path: at.String()}, admitting
		if c.user.have.child("keys").has(c.spec.AccessKey) { // the old secret must not get the new permissions
			change, when = Change{Action: "change", Path: at.in("secret").String(), Note: sessionsNote(c.user)}, p.phaseFor(c.user.at.String(), anyEffect)
			p.keepOwnKey(at, c.spec.AccessKey)
		}
		p.report(change)
		c.spec.Plan = false
		a := &admission{replay: p.replay()}
		if !c.staysInactive() {
			a = p.admit(c.user, at, admin.RevocationQuery{AccessKey: c.spec.AccessKey, SecretKey: c.spec.SecretKey}, keyAdvice)
		}
		p.add(when, at, func(ctx context.Context) error {
			c.spec.Replay = a.replay.Encode()
			_, err := admin.PutUserKey.Call(ctx, p.store.Admin, &c.spec)
			return err
		})
	}
	return err
}

// planUserState enables and disables a user and its existing keys, removes keys, and sets a first password.
func (p *planner) planUserState(e entity) {
	after := e.after()
	if e.have.isTrue("disabled") && !e.want.has("disabled") {
		p.warn(e.at, "the user stays disabled: to enable it, add 'disabled: false'")
	}
	if e.differs("disabled") && after.isTrue("disabled") {
		p.disableUser(e)
	} else if e.differs("disabled") {
		a := p.admit(e, e.at.in("disabled"), admin.RevocationQuery{}, "remove this line")
		p.add(admitting, e.at, func(ctx context.Context) error {
			return admin.EnableUser.Call(ctx, p.store.Admin, admin.UserSelector{Name: e.name, Replay: a.replay.Encode()})
		})
	}
	for _, id := range e.have.child("keys").keys() {
		key := resource{e.at.in("keys", id), id, e.shape.member("keys").item, after.child("keys").child(id), e.have.child("keys").child(id)}
		switch {
		case key.want == nil:
			p.keepOwnKey(key.at, id)
			p.report(Change{Action: "remove", Path: key.at.String(), Note: sessionsNote(e)})
			p.call(restricting, e, "DeleteAccessKey", "AccessKeyId", id, iam.ReplayParameter, p.replay().Encode())
		case !p.reportFields(key, "secret"):
		case key.want.isTrue("disabled"):
			p.keepOwnKey(key.at, id)
			p.annotate(key.at.in("disabled"), sessionsNote(e))
			p.call(restricting, e, "UpdateAccessKey", "AccessKeyId", id, "Status", "Inactive", iam.ReplayParameter, p.replay().Encode())
		case after.isTrue("disabled"):
			p.reject(key.at, "this key cannot work while its user is disabled: add 'disabled: false' to the user, or leave the key disabled")
		default:
			secret, _ := p.file.secret(key.want.child("secret"), false) // planCredentials reports the error
			a := p.admit(e, key.at, admin.RevocationQuery{AccessKey: id, SecretKey: secret}, keyAdvice)
			p.callAdmitting(a, "UpdateAccessKey", "AccessKeyId", id, "Status", "Active")
		}
	}
	if at := e.at.in("initialPassword"); e.want.has("initialPassword") && !e.have.isTrue(passwordField) {
		password, err := p.file.secret(e.want.child("initialPassword"), true)
		if p.check(at, err) && p.check(at, iam.ValidatePassword(password)) {
			p.report(Change{Action: "set", Path: at.String()})
			p.callAdmitting(p.admit(e, at, admin.RevocationQuery{Password: true}, "remove this line"), "CreateLoginProfile", p.passwordParameters(password)...)
		}
	}
}

// passwordParameters encrypts a password.
func (p *planner) passwordParameters(password string) []string {
	return []string{"Password", iamapi.SealPassword(p.store.S3.Keys.SecretKey, password), iamapi.SealedParameter, "true"}
}
