package server

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
	"cairn/server/admin"
	"cairn/server/console"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// consoleRights informs the console of its users' permissions. It uses the same decisions as the requests themselves.
type consoleRights struct{ *Server }

var _ console.Permissions = consoleRights{}

const (
	placesMax        = 1000
	placesBucketsMax = 20_000 // buckets examined for one response
)

// Allowed implements console.Rights.
func (r consoleRights) Allowed(ctx context.Context, by console.Caller, questions []console.PermissionQuery) ([]bool, error) {
	acct, err := r.account(ctx, by)
	if err != nil {
		return nil, err
	}
	out := make([]bool, len(questions))
	for i, q := range questions {
		switch {
		case q.OwnAccount:
			out[i] = policy.Decide(acct.Identity, acct.ID, nil, &policy.Request{Principal: acct.ID, Action: q.Action, Resource: storeARN, Keys: acct.Request.Keys}).Allowed
		case strings.HasPrefix(q.Action, "cairn:"):
			out[i], err = r.allowedStore(ctx, by, q)
		case q.User != "":
			out[i], err = r.allowedOnUser(ctx, acct, q)
		default:
			out[i], err = r.allowedS3(ctx, acct, q)
		}
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

// account returns the account of the signed-in user, with the condition keys of the connection.
func (r consoleRights) account(ctx context.Context, by console.Caller) (objects.Account, error) {
	h, err := r.finder.Find(ctx, by.Keys.AccessKey, by.Keys.Token, r.env.Now())
	h.Account.Request.Keys = r.guard().conditionKeys(ctx, by.Remote, by.UserAgent, by.Secure)
	if id := h.Account.Identity; id != nil && !id.Linked.IsZero() { // as in S3, a link is a URL that was signed at its creation
		age := strconv.FormatInt(r.env.Now().Sub(id.Linked).Milliseconds(), 10)
		signature := conditions{"s3:authtype": {"REST-QUERY-STRING"}, "s3:signatureversion": {"AWS4-HMAC-SHA256"}, "s3:signatureage": {age}}
		h.Account.Request.Keys = actionKeys{signature, h.Account.Request.Keys}
	}
	return h.Account, err
}

// allowedStore decides about actions of the admin API.
func (r consoleRights) allowedStore(ctx context.Context, by console.Caller, q console.PermissionQuery) (bool, error) {
	reveals, _ := admin.Revealed("", q.Action, nil)
	reveals.Actions = slices.DeleteFunc(reveals.Actions, func(a string) bool { return strings.HasPrefix(a, "s3:") }) // these depend on the request
	_, err := r.guard().Allow(ctx, admin.Caller{AccessKey: by.Keys.AccessKey, SecretKey: by.Keys.SecretKey, Token: by.Keys.Token, Remote: by.Remote, UserAgent: by.UserAgent, Secure: by.Secure,
		Action: q.Action, Bucket: q.Bucket, Reveals: reveals})
	return allowedUnlessDenied(err)
}

// allowedOnUser decides about actions of IAM on a user. A name that does not exist stands for a new user of the
// caller's account.
func (r consoleRights) allowedOnUser(ctx context.Context, acct objects.Account, q console.PermissionQuery) (bool, error) {
	d, err := r.core.Identities.In(acct.ID)
	if err != nil {
		return false, err
	}
	e, err := d.Get(ctx, iam.KindUser, q.User)
	if errs.Is(err, errs.NotFound) {
		e, err = &iam.Entity{Kind: iam.KindUser, Name: q.User}, nil
	}
	if err != nil {
		return false, err
	}
	ask := policy.Request{Principal: acct.ID, Action: q.Action, Resource: userARN(d, e), Keys: userKeys{acct.Request.Keys, e}}
	return policy.Decide(acct.Identity, acct.ID, nil, &ask).Allowed, nil
}

// allowedUnlessDenied distinguishes a denial from an error that leaves the question open.
func allowedUnlessDenied(err error) (bool, error) {
	var keys *admin.KeysError
	switch {
	case err == nil:
		return true, nil
	case errs.Is(err, errs.AccessDenied), errs.Is(err, errs.NoSuchBucket), errors.As(err, &keys):
		return false, nil
	}
	return false, err
}

// allowedS3 decides about actions of S3.
func (r consoleRights) allowedS3(ctx context.Context, acct objects.Account, q console.PermissionQuery) (bool, error) {
	keys := actionKeys{base: acct.Request.Keys}
	if q.Action == "s3:ListBucket" || q.Action == "s3:ListBucketVersions" { // as the pages do when they list a folder
		keys.own = conditions{"s3:prefix": {q.Prefix}, "s3:delimiter": {"/"}, "s3:max-keys": {"200"}}
	}
	acct.Request = objects.Request{Action: q.Action, Keys: keys}
	if q.UnlessDenied {
		_, by, err := r.core.Objects.DeniedBy(ctx, acct, q.Bucket, storage.Key(q.Key), q.Action)
		return by == "", err
	}
	if q.Action == "s3:CreateBucket" || q.Bucket == "" { // there is no bucket yet, and therefore no bucket policy
		v := policy.Decide(acct.Identity, acct.ID, nil, &policy.Request{Principal: acct.ID, Action: q.Action, Bucket: q.Bucket, Keys: keys})
		return v.Allowed, nil
	}
	_, err := r.core.Objects.Explain(ctx, acct, q.Bucket, storage.Key(q.Key))
	return allowedUnlessDenied(err)
}

// Access implements console.Rights.
func (r consoleRights) Access(ctx context.Context, by console.Caller, as string) (out console.Access, err error) {
	acct, err := r.account(ctx, by)
	if err != nil {
		return out, err
	}
	if as != "" {
		keys := acct.Request.Keys
		if ok, err := r.allowedStore(ctx, by, console.PermissionQuery{Action: "cairn:ExplainAccess"}); err != nil || !ok {
			return out, errors.Join(err, errs.New(errs.AccessDenied, "access", as, "You need the permission cairn:ExplainAccess to view what other users can open."))
		}
		if acct, _, err = r.findPrincipal(ctx, as); err != nil {
			return out, err
		}
		acct.Request.Keys = keys
	}
	names, err := r.allowedS3(ctx, acct, console.PermissionQuery{Action: "s3:ListAllMyBuckets"})
	if err != nil {
		return out, err
	}
	if out.All, err = r.allowedS3(ctx, acct, console.PermissionQuery{Action: "s3:ListBucket"}); err != nil || out.All && names {
		return out, err
	}
	// AWS's example policies for one bucket or folder also allow the names of all buckets, which the user cannot open.
	out, err = r.listableLocations(ctx, acct)
	out.All = names && len(out.Places) == 0
	return out, err
}

// listableLocations finds the buckets and folders that an account can list.
func (r consoleRights) listableLocations(ctx context.Context, acct objects.Account) (out console.Access, err error) {
	folders := append([]string{""}, acct.Identity.ListedPrefixes(acct.ID)...)
	for after, seen, more := "", 0, true; more; {
		var page []*metapb.SysBucket
		err := r.core.Meta.Configuration(ctx, func(v sysstate.Reader) (err error) {
			page, more, err = v.ListBuckets(acct.ID, "", after, 1000)
			return err
		})
		if err != nil {
			return out, err
		}
		for _, b := range page {
			after = b.Name
			found, err := r.listableFolders(ctx, acct, b.Name, folders)
			if err != nil {
				return out, err
			}
			out.Places = append(out.Places, found...)
		}
		if seen += len(page); seen >= placesBucketsMax || len(out.Places) >= placesMax {
			out.More = more || len(out.Places) > placesMax
			out.Places = out.Places[:min(len(out.Places), placesMax)]
			break
		}
	}
	return out, nil
}

// listableFolders returns the folders of a bucket that an account can list. If it can list the entire bucket, the
// result contains no single folders.
func (r consoleRights) listableFolders(ctx context.Context, acct objects.Account, bucket string, folders []string) (found []console.Location, err error) {
	for _, folder := range folders {
		ok, err := r.allowedS3(ctx, acct, console.PermissionQuery{Action: "s3:ListBucket", Bucket: bucket, Prefix: folder})
		if err != nil {
			return nil, err
		}
		if !ok {
			continue
		}
		p := console.Location{Bucket: bucket, Prefix: folder}
		for action, to := range map[string]*bool{"s3:GetObject": &p.Read, "s3:PutObject": &p.Write, "s3:DeleteObject": &p.Delete} {
			if *to, err = r.allowedS3(ctx, acct, console.PermissionQuery{Action: action, Bucket: bucket, Key: folder + "file"}); err != nil {
				return nil, err
			}
		}
		if found = append(found, p); folder == "" {
			break
		}
	}
	return found, nil
}

// actionKeys contains the condition keys of an action, in addition to those of a connection.
type actionKeys struct {
	own  conditions
	base policy.Keys
}

// Condition implements policy.Keys.
func (o actionKeys) Condition(name string) []string {
	if values, ok := o.own[name]; ok {
		return values
	}
	return o.base.Condition(name)
}
