package apply

import (
	"slices"
	"strings"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
)

const ownPermissions = "this takes permissions from the user that applies the file, so the run might not finish: use other credentials"

func (p *planner) isCaller(e entity) bool {
	return p.caller.ARN == iamARN(string(e.kind)+e.have.text("path")+e.name)
}

// findCallerSubjects returns the subjects (see phaseFor) from which the caller has its present permissions.
func (p *planner) findCallerSubjects() (subjects []string) {
	for name := range p.have.child("users") {
		if caller := p.entity(iam.KindUser, name); p.isCaller(caller) {
			for _, user := range []entity{caller, p.entity(iam.KindUser, caller.have.text(parentField))} {
				subjects = slices.Concat(subjects, []string{user.at.String(), user.have.text("boundary")}, user.have.texts("policies"))
				for _, name := range user.have.texts("groups") {
					group := p.entity(iam.KindGroup, name)
					subjects = slices.Concat(subjects, []string{group.at.String()}, group.have.texts("policies"))
				}
			}
		}
	}
	return subjects
}

// keepOwnPermissions rejects a change of a subject after which the run might not finish.
func (p *planner) keepOwnPermissions(at location, subject string, does effect) {
	if does.phase() != granting && slices.Contains(p.callerSubjects, subject) {
		p.reject(at, ownPermissions)
	}
}

// plainHTTP has the condition keys of a request without TLS, and records whether a policy needs others.
type plainHTTP struct{ tested, incomplete bool }

func (k *plainHTTP) Condition(name string) []string {
	if name == policy.ClaimsKey { // the run sends no forwarding headers
		return nil
	}
	if name != "aws:securetransport" {
		k.incomplete = true
		return nil
	}
	k.tested = true
	return []string{"false"}
}

// checkTransport finds a bucket policy that requires TLS for the bucket's settings, while the run uses HTTP.
func (p *planner) checkTransport(b resource) {
	if p.store.S3.Endpoint.Scheme != "http" || p.store.Secure {
		return
	}
	doc := b.want.child("policy")
	caller := &policy.Identity{Account: ownerID(), Number: policy.AccountNumber(ownerID()), ARN: p.caller.ARN, Root: p.caller.ARN == iamARN("root")}
	if !caller.Root {
		caller.Name = caller.ARN[strings.LastIndex(caller.ARN, "/")+1:]
	}
	denies := func(statement any) bool {
		parsed, err := parseBucketPolicy(b.name, doc.with(object{"Statement": statement}))
		keys := &plainHTTP{}
		r := &policy.Request{Action: "s3:GetBucketVersioning", Bucket: b.name, Keys: keys}
		return err == nil && policy.Decide(caller, ownerID(), parsed, r).Decided == policy.Deny && keys.tested && !keys.incomplete
	}
	if !slices.ContainsFunc(oneOrMany(doc["Statement"]), denies) {
		return
	}
	p.reject(b.at.in("policy"), "this policy requires TLS for the bucket's settings, and this run uses HTTP: use an https endpoint, or limit the Deny to objects and listings")
}
