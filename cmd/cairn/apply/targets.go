package apply

import (
	"context"
	"slices"
	"strconv"

	"cairn/proto/metapb"
	"cairn/server/admin"
	"cairn/server/events/target/kinds"
	"cairn/server/status"
)

// urlSetting is the setting of webhooks that can also be a secret.
const urlSetting = "url"

func (p *planner) planTargets(ctx context.Context) error {
	for _, name := range p.want.child("eventTargets").keys() {
		r := p.resource("eventTargets", name)
		r.want = p.withOneURL(r)
		first := len(p.Changes)
		after, changed := r.after(), p.reportFields(r, "secrets")
		for _, c := range p.Changes[first:] {
			hideURL(asObject(c.Before))
			hideURL(asObject(c.After))
		}
		differs, err := p.secretsDiffer(ctx, r)
		if err != nil {
			return err
		}
		if differs {
			p.report(Change{Action: "set", Path: r.at.in("secrets").String()})
		} else if !changed {
			continue
		}
		if !r.want.has("secrets") && len(r.have.child("secrets")) > 0 {
			p.reject(r.at, "a change of the target replaces its secrets: list them in secrets, or write 'secrets: {}' to remove them")
		}
		secrets, complete := p.targetSecrets(r, true)
		spec := &admin.TargetSpec{Name: name, Kind: after.text("kind"), Settings: map[string]string{}, Secrets: secrets,
			WhenFull: after.text("whenFull"), MaxAge: after.text("maxAge"), CloudEvents: after.isTrue("cloudEvents"),
			MinIOFormat: after.isTrue("minioFormat"), Replace: r.have != nil}
		spec.QueueMax, _ = strconv.ParseUint(after.text("queueMax"), 10, 64) // absent: the default
		row := &metapb.SysTarget{Name: name, Kind: spec.Kind, CloudEvents: spec.CloudEvents, MinioFormat: spec.MinIOFormat}
		for _, key := range after.child("settings").keys() {
			spec.Settings[key] = after.child("settings").text(key)
			row.Settings = append(row.Settings, &metapb.KV{Name: key, Value: spec.Settings[key]})
		}
		if complete {
			p.check(r.at, kinds.All().Validate(row, secrets))
		}
		p.add(creating, r.at, func(ctx context.Context) error { return admin.PutEventTarget.Call(ctx, p.store.Admin, spec) })
	}
	return nil
}

// withOneURL returns the file's target, whose URL may be a secret although the store has it as a setting. An export
// writes that. The secret replaces the setting, unless its source is optional and missing.
func (p *planner) withOneURL(r resource) object {
	secrets, stored := r.want.child("secrets").with(nil), r.have.child("settings").text(urlSetting)
	if stored == "" || !secrets.has(urlSetting) || r.want.child("settings").has(urlSetting) {
		return r.want
	}
	settings := r.after().child("settings").with(nil)
	if secret, err := p.file.secret(secrets.child(urlSetting), false); secret == "" && err == nil {
		settings[urlSetting] = stored
		delete(secrets, urlSetting)
	} else {
		delete(settings, urlSetting)
	}
	return r.want.with(object{"settings": settings, "secrets": secrets})
}

// hideURL removes the path and query from the URL in the settings of a Change. Plans end up in logs, and either part
// can be a token.
func hideURL(settings object) {
	if url := settings.text(urlSetting); url != "" {
		settings[urlSetting] = status.HideURL(url)
	}
}

func (p *planner) targetSecrets(r resource, needed bool) (secrets map[string]string, complete bool) {
	secrets, complete = map[string]string{}, true
	for _, name := range r.want.child("secrets").keys() {
		secret, err := p.file.secret(r.want.child("secrets").child(name), needed)
		if complete = p.check(r.at.in("secrets", name), err) && complete; secret != "" {
			secrets[name] = secret
		}
	}
	return secrets, complete
}

func (p *planner) secretsDiffer(ctx context.Context, r resource) (bool, error) {
	if !slices.Equal(r.after().child("secrets").keys(), r.have.child("secrets").keys()) {
		return true, nil
	}
	secrets, _ := p.targetSecrets(r, false)
	if len(secrets) == 0 {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	result, err := admin.CompareTargetSecrets.Call(ctx, p.store.Admin, &admin.TargetSecrets{Name: r.name, Secrets: secrets})
	return result.Differs, err
}
