package minioapi

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/s3api/minio/miniopolicy"
	"cairn/storage/base/errs"
)

// policy returns a policy after it has checked that the caller is allowed the actions on it. p.Name is "" if it does
// not exist.
func (c *Call) policy(name string, actions ...string) (p miniopolicy.Policy, err error) {
	if p, err = c.dir.Policy(c.ctx, name); err != nil && !errs.Is(err, errs.NotFound) {
		return p, err
	}
	r := c.ownResource("policy/" + name)
	if p.ARN != "" {
		r.arn = p.ARN
		if r.tags, err = c.iam.Tags(c.ctx, p.ARN); err != nil {
			return p, err
		}
	}
	return p, c.authorize(r, actions...)
}

// addPolicy creates or replaces a policy.
func addPolicy(c *Call) (any, error) {
	name := c.param("name")
	c.auditParam("policy", string(c.Body))
	if _, err := c.policy(name, "iam:CreatePolicy", "iam:CreatePolicyVersion"); err != nil {
		return nil, err
	}
	if strings.Contains(name, ",") {
		return nil, badRequest("The name of a policy cannot contain a comma")
	}
	notes, err := c.dir.PutPolicy(c.ctx, name, c.Body)
	if err == nil {
		c.logTranslationNotes(name, notes)
	}
	return nil, err
}

// removePolicy succeeds even if the policy does not exist, as at MinIO.
func removePolicy(c *Call) (any, error) {
	name := c.param("name")
	p, err := c.policy(name, "iam:DeletePolicy")
	if err != nil || p.Name == "" {
		return nil, err
	}
	if err = c.dir.RemovePolicy(c.ctx, name); errs.Is(err, errs.InvalidState) {
		err = &Error{http.StatusBadRequest, "XMinioIAMPolicyInUse", refusal(err, "").Error()}
	}
	return nil, err
}

func policyInfo(c *Call) (any, error) {
	name := c.param("name")
	p, err := c.policy(name, "iam:GetPolicy", "iam:GetPolicyVersion")
	switch {
	case err != nil:
		return nil, err
	case p.Name == "":
		return nil, &Error{http.StatusNotFound, noSuchPolicy, name + ": the policy does not exist"}
	case c.Query.Get("v") != "2":
		return json.RawMessage(p.Document), nil
	}
	return struct {
		PolicyName             string
		Policy                 json.RawMessage
		CreateDate, UpdateDate time.Time `json:",omitzero"`
	}{p.Name, json.RawMessage(p.Document), p.Created, p.Updated}, nil
}

// listPolicies returns all names, but only the documents that the caller may read.
func listPolicies(c *Call) (any, error) {
	if err := c.authorize(c.ownResource("policy/"), "iam:ListPolicies"); err != nil {
		return nil, err
	}
	policies, err := c.dir.Policies(c.ctx)
	out := map[string]json.RawMessage{}
	for _, p := range policies {
		out[p.Name] = json.RawMessage("{}")
		if _, err := c.policy(p.Name, "iam:GetPolicyVersion"); err == nil {
			out[p.Name] = json.RawMessage(p.Document)
		}
	}
	return out, err
}

// policyARNs returns the ARNs that policies have, or will have once they are attached.
func (c *Call) policyARNs(names []string) (arns []string, err error) {
	for _, name := range names {
		p, err := c.dir.Policy(c.ctx, name)
		if errs.Is(err, errs.NotFound) {
			var ofAWS *iam.Managed
			if ofAWS, err = c.iam.Policy(c.ctx, "arn:aws:iam::aws:policy/"+name); err == nil {
				p.ARN = ofAWS.ARN()
			}
		}
		if err != nil && !errs.Is(err, errs.NotFound) && !errs.Is(err, errs.InvalidArgument) { // the change itself reports these
			return nil, err
		}
		arns = append(arns, cmp.Or(p.ARN, c.ownResource("policy/"+name).arn))
	}
	return arns, nil
}

// authorizePolicyChange checks the permission for each policy of a user or group. verb is Attach or Detach.
func (c *Call) authorizePolicyChange(e *iam.Entity, verb string, arns []string) error {
	r := resourceOf(e)
	for _, r.policy = range arns {
		if err := c.authorize(r, "iam:"+verb+e.Kind.Title()+"Policy"); err != nil {
			return err
		}
	}
	return nil
}

// policiesMax limits the policies that one call names, each of which costs a read.
const policiesMax = 1000

// policyHolder returns a user or group after it has checked that the caller may attach or detach these policies.
func (c *Call) policyHolder(kind iam.Kind, name, verb string, policies []string) (*iam.Entity, error) {
	c.auditParam("policies", strings.Join(policies, ","))
	if len(policies) > policiesMax {
		return nil, badRequest("The request names too many policies: the limit is " + strconv.Itoa(policiesMax))
	}
	e, exists, err := c.entity(kind, c.auditParam(string(kind), name))
	if err != nil {
		return nil, err
	}
	arns, err := c.policyARNs(policies)
	if err == nil {
		err = c.authorizePolicyChange(e, verb, arns)
	}
	if err == nil && !exists {
		err = missing(kind, name)
	}
	return e, err
}

func attachPolicies(c *Call) (any, error) { return c.changePolicies("Attach", "policiesAttached") }
func detachPolicies(c *Call) (any, error) { return c.changePolicies("Detach", "policiesDetached") }

// changePolicies attaches or detaches policies. field is the name of their list in the response.
func (c *Call) changePolicies(verb, field string) (any, error) {
	var in struct {
		Policies    []string
		User, Group string
	}
	if err := c.decrypt(&in, "iam:"+verb+"UserPolicy", "iam:"+verb+"GroupPolicy"); err != nil {
		return nil, err
	}
	if len(in.Policies) == 0 || (in.User == "") == (in.Group == "") {
		return nil, badRequest("The request must name policies, and either a user or a group")
	}
	kind, name, change := iam.KindUser, cmp.Or(in.User, in.Group), c.dir.Attach
	if in.Group != "" {
		kind = iam.KindGroup
	}
	if verb == "Detach" {
		change = c.dir.Detach
	}
	if _, err := c.policyHolder(kind, name, verb, in.Policies); err != nil {
		return nil, err
	}
	changed, err := change(c.ctx, kind, name, in.Policies)
	if err == nil && len(changed) == 0 { // mc takes this for success
		err = &Error{http.StatusBadRequest, "XMinioAdminPolicyChangeAlreadyApplied", "The policy change is already in effect"}
	}
	return encrypted{map[string]any{field: changed, "updatedAt": c.h.cfg.Identities.Now()}}, err
}

// setPolicies replaces the policies of a user or group, for older clients.
func setPolicies(c *Call) (any, error) {
	kind, name := iam.KindUser, c.Query.Get("userOrGroup")
	if c.Query.Get("isGroup") == "true" {
		kind = iam.KindGroup
	}
	policies := strings.FieldsFunc(c.Query.Get("policyName"), func(r rune) bool { return r == ',' })
	if err := c.authorizeAny([]string{"iam:Attach" + kind.Title() + "Policy", "iam:Detach" + kind.Title() + "Policy"}); err != nil {
		return nil, err
	}
	e, err := c.policyHolder(kind, name, "Attach", policies)
	if err == nil {
		err = c.authorizePolicyChange(e, "Detach", e.Attached)
	}
	if err != nil {
		return nil, err
	}
	return nil, c.dir.SetPolicies(c.ctx, kind, name, policies)
}
