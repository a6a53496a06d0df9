package policy

// Public reports whether the policy allows public access, by the same rules as AWS: an Allow for everyone is public
// unless a condition restricts it to fixed networks, accounts or similar.
func (p *Policy) Public() bool {
	for i := range p.statements {
		s := &p.statements[i]
		if !s.deny && (s.everybody || s.not.principal) && !s.bound() {
			return true
		}
	}
	return false
}

// bound reports whether a condition restricts the statement to certain callers.
func (s *statement) bound() bool {
	for i := range s.conditions {
		c := &s.conditions[i]
		if c.negate || c.ifExists || c.all || c.test == isNull {
			continue
		}
		switch c.key {
		case "aws:sourceip", "aws:vpcsourceip", "aws:sourcearn", "aws:sourcevpc", "aws:sourcevpce", "aws:sourceowner", "aws:sourceaccount", "aws:userid", "aws:principalorgid",
			"s3:dataaccesspointarn", "s3:dataaccesspointaccount", "s3:x-amz-server-side-encryption-aws-kms-key-id":
		default:
			continue
		}
		fixed := true
		for _, v := range c.values {
			switch {
			case c.kind == address:
				least := 8 // wider networks count as public
				if v.network.Addr().Is6() {
					least = 32
				}
				fixed = fixed && v.network.Bits() >= least
			default:
				fixed = fixed && !isWild(v.text)
			}
		}
		if fixed {
			return true
		}
	}
	return false
}

// PublicAccessBlock is the S3 configuration of that name, for a bucket or for all buckets of an account. If both have
// one, the restrictions of both apply.
type PublicAccessBlock struct {
	BlockPublicAcls, IgnorePublicAcls, BlockPublicPolicy, RestrictPublicBuckets bool
}

// StopsLinks reports whether share links open nothing. Like a public policy, they admit clients without credentials.
func (p PublicAccessBlock) StopsLinks() bool { return p.BlockPublicPolicy || p.RestrictPublicBuckets }

// With returns the combined restrictions of two configurations; nil restricts nothing.
func (p *PublicAccessBlock) With(q *PublicAccessBlock) (both PublicAccessBlock) {
	for _, one := range [...]*PublicAccessBlock{p, q} {
		if one != nil {
			both.BlockPublicAcls = both.BlockPublicAcls || one.BlockPublicAcls
			both.IgnorePublicAcls = both.IgnorePublicAcls || one.IgnorePublicAcls
			both.BlockPublicPolicy = both.BlockPublicPolicy || one.BlockPublicPolicy
			both.RestrictPublicBuckets = both.RestrictPublicBuckets || one.RestrictPublicBuckets
		}
	}
	return both
}
