package apply

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"cairn/cluster/meta/rangestate/notification"
	"cairn/s3api"
	"cairn/s3api/client"
	"cairn/s3api/objects"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/status"
)

func (p *planner) planBuckets(ctx context.Context) (err error) {
	cfg := s3api.Config{Region: p.store.S3.Region, AccountExists: func(string) bool { return true }} // see checkPrincipals
	if p.caller.Compat == config.CompatMinIO {
		cfg.MinIO = &s3api.MinIO{Ready: func() error { return nil }}
	}
	if p.checker, err = s3api.NewLocal(cfg, nil, objects.Account{ID: ownerID()}); err != nil {
		return err
	}
	p.settings = map[string]setting{}
	for _, s := range bucketSettings() {
		p.settings[s.name] = s
	}
	account := resource{location{"account"}, "", p.format.member("account"), p.want.child("account"), p.have.child("account")}
	p.reportFields(account)
	p.planLimits(creating, account, status.LimitSubject{Account: config.RootName}) // it may make room for new buckets
	var changed []resource
	for _, name := range p.want.child("buckets").keys() {
		if b := p.resource("buckets", name); p.reportFields(b, "confirm") {
			changed = append(changed, b)
		}
	}
	blocked := p.planPublicAccess(ctx, account, changed...)
	count := len(p.have.child("buckets").with(p.want.child("buckets")))
	if most, err := strconv.Atoi(account.after().child("limits").text("buckets")); err == nil && count > max(most, len(p.have.child("buckets"))) {
		p.reject(location{"buckets"}, "the account would have %d buckets, and its limit is %d: raise account.limits.buckets", count, most)
	}
	for _, b := range changed {
		if b.have == nil {
			if valid, err := p.planCreation(ctx, b); err != nil {
				return err
			} else if !valid {
				continue
			}
		}
		p.checkBucket(b)
		p.checkKMSKey(ctx, b)
		p.planHistory(b)
		p.planAccess(ctx, b, account.after(), blocked)
		if err := p.planSettings(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

func (p *planner) planCreation(ctx context.Context, b resource) (valid bool, err error) {
	r := &client.Request{Method: "PUT", Bucket: b.name, Header: header{}}
	if b.want.has("ownership") { // the default depends on the server
		r.Header.Set("X-Amz-Object-Ownership", b.want.text("ownership"))
	}
	if valid = b.name != "" && !strings.Contains(b.name, "/"); valid { // otherwise, it would be another operation
		_, err = p.checker.Do(ctx, r)
	}
	if !valid || err != nil {
		p.reject(b.at, "this is not a valid bucket name: use 3 to 63 lowercase letters, digits, dots and hyphens")
		return false, ctx.Err()
	}
	if _, _, err := p.store.send(ctx, &client.Request{Method: "HEAD", Bucket: b.name}); client.HasStatus(err, 403) {
		p.reject(b.at, "the bucket belongs to another account, or you lack s3:ListBucket for it: choose another name")
	} else if err != nil && !client.HasStatus(err, 404) {
		return false, err
	}
	p.send(creating, b.at, r)
	return true, nil
}

// put checks a value with the server's own code, and adds the request that stores it.
func (p *planner) put(ctx context.Context, when phase, b resource, field string, v any) (valid bool) {
	r := p.settings[field].put(b.name, v)
	p.send(when, b.at.in(field), r)
	if r.Method != "PUT" || field == "publicAccessBlock" {
		return true
	}
	_, err := p.checker.Do(ctx, r)
	if err != nil && p.settings[field].has(removable) && asObject(v).isEmpty() {
		p.reject(b.at.in(field), "this setting cannot be empty: to remove it, write '%s: none'", field)
		return false
	}
	return p.check(b.at.in(field), err)
}

// checkBucket checks the rules that concern several settings.
func (p *planner) checkBucket(b resource) {
	after := b.after()
	if after.has(mirrorField) {
		after["replication"] = after[mirrorField]
	}
	for _, field := range []string{"objectLock", "replication"} {
		if after.child(field) != nil && after.text("versioning") != "Enabled" {
			p.reject(b.at.in("versioning"), "a bucket with %s needs versioning: write 'versioning: Enabled'", field)
		}
	}
	if word := complianceConfirmation(b.want); word != "" && b.differs("objectLock") {
		p.requireConfirmation(b, "objectLock", word, "not even root can delete objects during COMPLIANCE retention")
	}
	if logging := b.want.child("logging"); logging != nil {
		p.requireEntry(b.at.in("logging"), "buckets", logging.child("LoggingEnabled").text("TargetBucket"))
	}
	for _, kind := range []string{"Topic", "Queue", "LambdaFunction"} {
		for _, rule := range asList(b.want.child("notification")[kind+"Configurations"]) {
			stored, _ := notification.StoredARN(asObject(rule).text(kind + "Arn"))
			if arn, _ := notification.ParseARN(stored); arn.Target() != "" {
				p.requireEntry(b.at.in("notification"), "eventTargets", arn.Target())
			}
		}
	}
}

// planSettings changes the settings that grant nothing. Those that protect data come before the first grant, and rules
// that delete data come last.
func (p *planner) planSettings(ctx context.Context, b resource) error {
	for _, field := range []string{"lifecycle", "notification", "logging", "cors", "website"} {
		if b.differs(field) && b.want[field] == (none{}) {
			p.put(ctx, creating, b, field, none{})
		}
	}
	for _, field := range []string{"versioning", "objectLock", "encryption", "defaultStorageClass", "notification"} {
		if b.differs(field) && b.want[field] != (none{}) && (field != "versioning" || b.want[field] == "Enabled") {
			p.put(ctx, creating, b, field, b.want[field])
		}
	}
	if err := p.planReplication(ctx, b); err != nil {
		return err
	}
	canSimulate := b.have != nil
	for _, field := range []string{"logging", "cors", "website", "lifecycle"} {
		if b.differs(field) && b.want[field] != (none{}) && !p.put(ctx, configuring, b, field, b.want[field]) {
			canSimulate = false
		}
	}
	if b.differs("versioning") && b.want["versioning"] == "Suspended" { // the old rules must not delete permanently
		p.put(ctx, configuring, b, "versioning", "Suspended")
	}
	p.planTiering(ctx, b)
	p.planLimits(configuring, b, status.LimitSubject{Bucket: b.name})
	if canSimulate {
		return p.checkExpiration(ctx, b)
	}
	return nil
}

func (p *planner) planTiering(ctx context.Context, b resource) {
	s, ids := p.settings["intelligentTiering"], map[any]bool{}
	for _, v := range asList(b.after()[s.name]) {
		id := asObject(v)["Id"]
		if ids[id] {
			p.reject(b.at.in(s.name), "two configurations have the Id %.80q: change one", id)
		}
		ids[id] = true
	}
	for _, v := range asList(b.have[s.name]) {
		if r := s.put(b.name, v); !ids[asObject(v)["Id"]] {
			r.Method, r.Body = "DELETE", nil
			p.send(configuring, b.at.in(s.name), r)
		}
	}
	for _, v := range s.missing(b.want[s.name], b.have[s.name]) {
		p.put(ctx, configuring, b, s.name, v)
	}
}

// checkKMSKey only warns, because S3 accepts a key that is created later, and the caller may be unable to see keys.
func (p *planner) checkKMSKey(ctx context.Context, b resource) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for _, rule := range asList(b.want.child("encryption")["Rules"]) {
		key := asObject(rule).child("ApplyServerSideEncryptionByDefault").text("KMSMasterKeyID")
		if key == "" || strings.HasSuffix(key, "alias/aws/s3") || !b.differs("encryption") {
			continue
		}
		_, err := admin.GetKey.Call(ctx, p.store.Admin, key)
		if refused, is := errors.AsType[*admin.RefusedError](err); is && refused.Status == 404 {
			p.warn(b.at.in("encryption"), "the key %.200q does not exist, so uploads will fail: create it, or choose one from 'cairn keys list'", key)
		}
	}
}
