// Package kmsapi serves KMS's actions with AWS's JSON protocol: the requests of aws-cli, the SDKs and Terraform for the
// keys of this store. Unsupported features, such as asymmetric keys, are rejected by name. Nothing is accepted and
// ignored: an action rejects unknown parameters.
package kmsapi

import (
	"errors"
	"slices"
	"strings"

	"cairn/s3api/auth/policy"
	"cairn/s3api/kms"
	"cairn/s3api/wire/awsjson"
	"cairn/s3api/wire/query"
)

// Service returns the KMS service for package awsjson.
func Service(s *kms.Service) awsjson.Service {
	out := awsjson.Service{Name: "kms", Target: "TrentService", Version: "1.1"}
	for _, a := range slices.Concat(lifecycle(), naming(), rotation(), cryptography()) {
		out.Actions = append(out.Actions, awsjson.Action{Name: a.name, Handle: func(c *awsjson.Call) (any, error) {
			answer, err := a.do(&request{Call: c, keys: s, number: policy.AccountNumber(c.Who.Account)})
			return answer, told(err)
		}})
	}
	for name, why := range refused() {
		out.Actions = append(out.Actions, awsjson.Action{Name: name, Handle: func(*awsjson.Call) (any, error) {
			return nil, &query.Error{Status: 400, Code: kms.Unsupported, Message: name + " cannot be had here: " + why + "."}
		}})
	}
	return out
}

type action struct {
	name string
	do   func(*request) (any, error)
}

// request is a call with the values that conditions need.
type request struct {
	*awsjson.Call
	keys   *kms.Service
	number string            // of the caller's account
	enc    map[string]string // the encryption context
	tags   []kms.Tag         // the tags that the request sets; for removed tags, only the names
}

// told converts a kms.Refusal to an error with its KMS code.
func told(err error) error {
	var r *kms.Refusal
	if !errors.As(err, &r) {
		return err
	}
	status := 400
	if r.Code == kms.DependencyTimeout {
		status = 503
	}
	if r.Code == kms.KeyUnavailable {
		status = 500
	}
	return &query.Error{Status: status, Code: r.Code, Message: r.Error()}
}

// key returns the key that a request names, if the caller is allowed to use it for this action.
func (r *request) key(name string) (*kms.Key, error) {
	return r.keyFor(r.Action(), name)
}

func (r *request) keyFor(action, name string) (*kms.Key, error) {
	if name == "" {
		return nil, invalid("KeyId is missing")
	}
	k, err := r.keys.Key(r.Context, r.number, name)
	if err != nil {
		return nil, err
	}
	who := r.kmsCaller(action)
	who.Named = name
	if err := r.keys.MayBy(r.Context, who, k); err != nil {
		return nil, awsjson.Denied(r.Who, action, k.ARN, err.Error())
	}
	return k, nil
}

func (r *request) kmsCaller(action string) kms.Caller {
	return kms.Caller{Account: r.Who.Account, Identity: r.Who, Action: action, Keys: r}
}

// may checks permissions for actions without an existing key: CreateKey, ListKeys, and those on aliases.
func (r *request) may(resource string) error {
	v := policy.Decide(r.Who, r.Who.Account, nil, &policy.Request{Principal: r.Who.Account, Action: r.Action(), Resource: resource, Keys: r})
	if v.Allowed {
		return nil
	}
	return awsjson.Denied(r.Who, r.Action(), resource, v.By)
}

// Condition implements policy.Keys.
func (r *request) Condition(name string) []string {
	switch {
	case name == "kms:calleraccount":
		return []string{r.number}
	case name == "kms:encryptioncontextkeys":
		var keys []string
		for k := range r.enc {
			keys = append(keys, k)
		}
		return keys
	case strings.HasPrefix(name, "kms:encryptioncontext:"):
		for k, v := range r.enc {
			if strings.EqualFold(k, strings.TrimPrefix(name, "kms:encryptioncontext:")) {
				return []string{v}
			}
		}
		return nil
	}
	if tag, is := strings.CutPrefix(name, "aws:requesttag/"); is && r.Action() != "kms:UntagResource" {
		return policy.TagValue(r.tags, func(t kms.Tag) (string, string) { return t.Key, t.Value }, tag)
	}
	if name == "aws:tagkeys" {
		var keys []string
		for _, t := range r.tags {
			keys = append(keys, t.Key)
		}
		return keys
	}
	return r.Call.Condition(name)
}

func (r *request) arn(what string) string {
	return "arn:aws:kms:" + r.Region + ":" + r.number + ":" + what
}

func invalid(message string) error {
	return &query.Error{Status: 400, Code: kms.Validation, Message: message}
}

// page contains Limit and Marker, which all listings have.
type page struct {
	Limit  *int
	Marker string
}

func (p *page) max(most int) (int, error) {
	if p.Limit == nil {
		return min(100, most), nil
	}
	if *p.Limit < 1 || *p.Limit > most {
		return 0, invalid("Limit is out of its range")
	}
	return *p.Limit, nil
}

// refused returns the unsupported actions, with the reasons.
func refused() map[string]string {
	const asymmetric, stores, regions, material = "keys here are symmetric", "'cairn keys list' shows the key services", "there is one region", "keys are brought in by 'cairn keys import'"
	out := map[string]string{}
	for why, names := range map[string]string{
		asymmetric:                           "Sign Verify GetPublicKey GenerateDataKeyPair GenerateDataKeyPairWithoutPlaintext GenerateMac VerifyMac DeriveSharedSecret",
		stores:                               "CreateCustomKeyStore DeleteCustomKeyStore DescribeCustomKeyStores UpdateCustomKeyStore ConnectCustomKeyStore DisconnectCustomKeyStore",
		regions:                              "ReplicateKey UpdatePrimaryRegion",
		material:                             "ImportKeyMaterial GetParametersForImport DeleteImportedKeyMaterial",
		"a key's policy says who may use it": "CreateGrant RevokeGrant RetireGrant ListRetirableGrants",
	} {
		for name := range strings.FieldsSeq(names) {
			out[name] = why
		}
	}
	return out
}
