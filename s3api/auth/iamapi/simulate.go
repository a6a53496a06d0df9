package iamapi

import (
	"slices"
	"strings"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
)

const (
	simulated      = " ActionNames[]* ResourceArns[] PolicyInputList[] PermissionsBoundaryPolicyInputList[] ContextEntries[ContextKeyName,ContextKeyValues[],ContextKeyType]" + paging
	simulationsMax = 10_000 // decisions in one request

	// As at AWS. The response repeats an action and a resource for each decision.
	actionBytesMax   = 128
	resourceBytesMax = 2048

	simulationPageBytesMax = 256 << 10 // enough for 100 decisions with the longest names

	// simulatedPolicyBytesMax limits all policies of a request together, because parsing needs over 100 times their size.
	simulatedPolicyBytesMax = 128 << 10
)

func simulatePrincipal(r *request) (any, error) {
	id, err := r.dir.Identity(r.ctx, r.text("PolicySourceArn"))
	if err != nil {
		return nil, err
	}
	return r.simulate(*id)
}

func simulateCustom(r *request) (any, error) {
	return r.simulate(policy.Identity{Account: r.Who.Account, Number: r.Who.Number, ARN: r.arn("user/simulated"), Name: "simulated", Type: "User"})
}

// conditions are the condition keys of a simulated request.
type conditions map[string][]string

func (c conditions) Condition(name string) []string { return c[name] }

func (r *request) context() conditions {
	c := conditions{}
	for _, n := range r.members("ContextEntries") {
		entry := member("ContextEntries", n)
		name, tag, tagged := strings.Cut(r.text(entry+".ContextKeyName"), "/")
		if name = strings.ToLower(name); tagged {
			name += "/" + tag
		}
		c[name] = r.list(entry + ".ContextKeyValues")
	}
	return c
}

type simulationShape struct {
	EvalActionName       string
	EvalResourceName     string
	EvalDecision         string
	MatchedStatements    list[string]
	MissingContextValues list[string]
}

// simulate decides which actions an identity is allowed to use, with other policies in addition to its own.
func (r *request) simulate(id policy.Identity) (any, error) {
	policies, boundaries := r.list("PolicyInputList"), r.list("PermissionsBoundaryPolicyInputList")
	total := 0
	for _, text := range slices.Concat(policies, boundaries) {
		total += len(text)
	}
	if total > simulatedPolicyBytesMax {
		return nil, invalid("The policies of a simulation can have at most " + itoa(simulatedPolicyBytesMax) + " bytes together.")
	}
	own := id.Policies
	id.Policies = nil
	for _, text := range policies {
		p, err := parse(text)
		if err != nil {
			return nil, err
		}
		id.Policies = append(id.Policies, p)
	}
	id.Policies = append(id.Policies, own...)
	for i, text := range boundaries {
		p, err := parse(text)
		if err == nil && i > 0 {
			err = invalid("There is one permissions boundary at most.")
		}
		if err != nil {
			return nil, err
		}
		id.Boundary = p
	}
	actions, arns := r.list("ActionNames"), r.list("ResourceArns")
	if len(arns) == 0 {
		arns = []string{"*"}
	}
	if len(actions)*len(arns) > simulationsMax {
		return nil, invalid("At most " + itoa(simulationsMax) + " decisions can be simulated in one request.")
	}
	if slices.ContainsFunc(actions, func(s string) bool { return len(s) > actionBytesMax }) || slices.ContainsFunc(arns, func(s string) bool { return len(s) > resourceBytesMax }) {
		return nil, invalid("An action can have at most " + itoa(actionBytesMax) + " bytes, and a resource " + itoa(resourceBytesMax) + ".")
	}
	var all []simulationShape
	keys := r.context()
	for _, values := range keys {
		if slices.ContainsFunc(values, func(s string) bool { return len(s) > resourceBytesMax }) {
			return nil, invalid("A value of a context key can have at most " + itoa(resourceBytesMax) + " bytes.")
		}
	}
	for _, action := range actions {
		for _, arn := range arns {
			all = append(all, simulationShape{EvalActionName: action, EvalResourceName: arn})
		}
	}
	some, m, err := part(r, all)
	size := 0
	for i := range some {
		if err := r.ctx.Err(); err != nil {
			return nil, err
		}
		s := &some[i]
		if size += len(s.EvalActionName) + len(s.EvalResourceName); size > simulationPageBytesMax {
			return nil, invalid("The actions and resources of one page can have at most " + itoa(simulationPageBytesMax) + " bytes. Lower MaxItems.")
		}
		s.EvalDecision = decide(&id, s.EvalActionName, s.EvalResourceName, keys)
	}
	return struct {
		EvaluationResults list[simulationShape]
		more
	}{list[simulationShape]{some}, m}, err
}

func parse(text string) (*policy.Policy, error) {
	p, err := policy.ParseIdentity([]byte(text))
	if err != nil {
		return nil, iam.Malformed(err)
	}
	return p, nil
}

func decide(id *policy.Identity, action, arn string, keys policy.Keys) string {
	q := &policy.Request{Principal: id.Account, Action: action, Resource: arn, Keys: keys}
	if rest, is := strings.CutPrefix(arn, "arn:aws:s3:::"); is {
		q.Resource = ""
		q.Bucket, q.Key, _ = strings.Cut(rest, "/")
	}
	switch v := policy.Decide(id, id.Account, nil, q); {
	case v.Allowed:
		return "allowed"
	case v.Decided == policy.Deny:
		return "explicitDeny"
	}
	return "implicitDeny"
}
