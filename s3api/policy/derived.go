package policy

// ShareAction is the action of creating and using a share link. Like a presigned URL, a link needs no Allow beyond that
// for reading, so only a Deny has an effect.
const ShareAction = "cairn:CreateShareLink"

// inherit combines the verdict for the caller's own name, which is no Deny, with the verdict for its parent. within is
// the result of decide.
func (id *Identity) inherit(own Verdict, within bool, parent Verdict) Verdict {
	switch {
	case parent.Decided == Deny:
		return parent
	case id.Type == "FederatedUser" && id.Parent.Parent == nil:
		return own // as at AWS, policies can grant access by its own name and tags
	case !parent.Allowed:
		return parent
	case !own.Allowed && within && !id.Parent.Root: // the account itself passes on only what AdministratorAccess allows
		return parent
	}
	own.OfResource = own.OfResource || own.Allowed && parent.OfResource // so that a public access block stops both
	return own
}

// sharingDenied reports whether a statement denies ShareAction on the object of a request, or on its listed prefix.
func sharingDenied(id *Identity, owner string, r *Request) (by string, denied bool) {
	if r.Resource != "" {
		return "", false
	}
	key := r.Key
	if key == "" && r.Keys != nil {
		if prefix := r.Keys.Condition("s3:prefix"); len(prefix) == 1 {
			key = prefix[0]
		}
	}
	share := Request{Principal: r.Principal, Action: ShareAction, Resource: arnPrefix + r.Bucket + "/" + key, Keys: r.Keys}
	for ; id != nil; id = id.Parent {
		if v, _ := decide(id, owner, nil, &share); v.Decided == Deny {
			return v.By, true
		}
	}
	return "", false
}
