package kmsapi

import (
	"time"

	"cairn/s3api/kms"
	"cairn/s3api/wire/query"
)

// stamp is a time in the JSON protocol: seconds since 1970.
type stamp float64

func at(t time.Time) stamp { return stamp(float64(t.UnixMilli()) / 1000) }

func atOrNone(t time.Time) *stamp {
	if t.IsZero() {
		return nil
	}
	s := at(t)
	return &s
}

type keyMetadata struct {
	AWSAccountId            string
	KeyId, Arn              string
	CreationDate            stamp
	Enabled                 bool
	Description             string
	KeyUsage                string
	KeyState                string
	DeletionDate            *stamp `json:",omitempty"`
	Origin                  string
	KeyManager              string
	CustomerMasterKeySpec   string
	KeySpec                 string
	EncryptionAlgorithms    []string
	MultiRegion             bool
	CustomKeyStoreId        string            `json:",omitempty"`
	XksKeyConfiguration     *xksConfiguration `json:",omitempty"`
	CurrentKeyMaterialId    string            `json:",omitempty"`
	PendingDeletionWindowIn *int              `json:"PendingDeletionWindowInDays,omitempty"`
}

type xksConfiguration struct{ Id string }

const (
	symmetric      = "SYMMETRIC_DEFAULT"
	encryptDecrypt = "ENCRYPT_DECRYPT"
	ofThisStore    = "AWS_KMS"
	ofOthers       = "EXTERNAL_KEY_STORE"
)

func describe(k *kms.Key) keyMetadata {
	m := keyMetadata{AWSAccountId: accountOf(k.ARN), KeyId: k.ID, Arn: k.ARN, CreationDate: at(k.Created), Enabled: !k.Disabled && k.DeleteAt.IsZero(), Description: k.Description,
		KeyUsage: encryptDecrypt, KeyState: state(k), DeletionDate: atOrNone(k.DeleteAt), Origin: ofThisStore, KeyManager: "CUSTOMER", CustomerMasterKeySpec: symmetric, KeySpec: symmetric,
		EncryptionAlgorithms: []string{symmetric}}
	if k.Managed {
		m.KeyManager = "AWS"
	}
	if k.Service != "" {
		m.Origin, m.CustomKeyStoreId, m.XksKeyConfiguration = ofOthers, k.Service, &xksConfiguration{k.Remote}
	}
	return m
}

func state(k *kms.Key) string {
	switch {
	case !k.DeleteAt.IsZero():
		return "PendingDeletion"
	case k.Disabled:
		return "Disabled"
	}
	return "Enabled"
}

type tag struct{ TagKey, TagValue string }

func tagsOf(list []tag) (out []kms.Tag) {
	for _, t := range list {
		out = append(out, kms.Tag{Key: t.TagKey, Value: t.TagValue})
	}
	return out
}

// onlyKey contains the parameters of requests that only name a key.
type onlyKey struct{ KeyId string }

func lifecycle() []action {
	return []action{
		{"CreateKey", createKey},
		{"DescribeKey", describeKey},
		{"ListKeys", listKeys},
		{"EnableKey", func(r *request) (any, error) { return r.setDisabled(false) }},
		{"DisableKey", func(r *request) (any, error) { return r.setDisabled(true) }},
		{"ScheduleKeyDeletion", scheduleDeletion},
		{"CancelKeyDeletion", cancelDeletion},
		{"UpdateKeyDescription", updateDescription},
	}
}

func createKey(r *request) (any, error) {
	var in struct {
		Description, KeyUsage, KeySpec, CustomerMasterKeySpec, Origin, Policy, CustomKeyStoreId, XksKeyId string
		Tags                                                                                              []tag
		MultiRegion, BypassPolicyLockoutSafetyCheck                                                       bool
	}
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	for _, one := range []struct{ got, name, only string }{{in.KeyUsage, "KeyUsage", encryptDecrypt}, {in.KeySpec, "KeySpec", symmetric}, {in.CustomerMasterKeySpec, "CustomerMasterKeySpec", symmetric}} {
		if one.got != "" && one.got != one.only {
			return nil, &query.Error{Status: 400, Code: kms.Unsupported, Message: one.name + " is " + one.only + " here, and nothing else"}
		}
	}
	switch {
	case in.MultiRegion:
		return nil, &query.Error{Status: 400, Code: kms.Unsupported, Message: "There is one region here"}
	case in.Origin != "" && in.Origin != ofThisStore && in.Origin != ofOthers, (in.Origin == ofOthers) != (in.CustomKeyStoreId != ""):
		return nil, &query.Error{Status: 400, Code: kms.Unsupported, Message: "Origin is " + ofThisStore + ", or " + ofOthers + " with a CustomKeyStoreId"}
	}
	r.tags = tagsOf(in.Tags)
	if err := r.may("*"); err != nil {
		return nil, err
	}
	k, err := r.keys.Create(r.Context, kms.Spec{Account: r.Who.Account, Description: in.Description, Policy: in.Policy, Tags: r.tags, Service: in.CustomKeyStoreId, Remote: in.XksKeyId,
		By: r.lockout(in.BypassPolicyLockoutSafetyCheck)})
	if err != nil {
		return nil, err
	}
	return struct{ KeyMetadata keyMetadata }{describe(k)}, nil
}

// lockout returns the caller that must still be allowed to change a key's policy after the request.
func (r *request) lockout(bypass bool) (who kms.Caller) {
	if !bypass {
		who = r.kmsCaller("kms:PutKeyPolicy")
	}
	return who
}

func describeKey(r *request) (any, error) {
	var in onlyKey
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	k, err := r.key(in.KeyId)
	if err != nil {
		return nil, err
	}
	return struct{ KeyMetadata keyMetadata }{describe(k)}, nil
}

type keyEntry struct{ KeyId, KeyArn string }

func listKeys(r *request) (any, error) {
	var in page
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	max, err := in.max(1000)
	if err != nil {
		return nil, err
	}
	if err := r.may("*"); err != nil {
		return nil, err
	}
	list, more, err := r.keys.Keys(r.Context, r.Who.Account, in.Marker, max)
	if err != nil {
		return nil, err
	}
	out := struct {
		Keys       []keyEntry
		Truncated  bool
		NextMarker string `json:",omitempty"`
	}{Keys: []keyEntry{}, Truncated: more}
	for _, k := range list {
		out.Keys = append(out.Keys, keyEntry{k.ID, k.ARN})
	}
	if more {
		out.NextMarker = list[len(list)-1].ID
	}
	return out, nil
}

func (r *request) setDisabled(disabled bool) (any, error) {
	var in onlyKey
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	k, err := r.key(in.KeyId)
	if err != nil {
		return nil, err
	}
	return nil, r.keys.SetDisabled(r.Context, k.ID, disabled)
}

func scheduleDeletion(r *request) (any, error) {
	var in struct {
		KeyId               string
		PendingWindowInDays *int
	}
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	k, err := r.key(in.KeyId)
	if err != nil {
		return nil, err
	}
	days := kms.DeletionDaysMax
	if in.PendingWindowInDays != nil {
		days = *in.PendingWindowInDays
	}
	when, err := r.keys.ScheduleDeletion(r.Context, k.ID, days)
	if err != nil {
		return nil, err
	}
	return struct {
		KeyId               string
		DeletionDate        stamp
		KeyState            string
		PendingWindowInDays int
	}{k.ARN, at(when), "PendingDeletion", days}, nil
}

func cancelDeletion(r *request) (any, error) {
	var in onlyKey
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	k, err := r.key(in.KeyId)
	if err == nil {
		err = r.keys.CancelDeletion(r.Context, k.ID)
	}
	if err != nil {
		return nil, err
	}
	return onlyKey{k.ARN}, nil
}

func updateDescription(r *request) (any, error) {
	var in struct{ KeyId, Description string }
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	k, err := r.key(in.KeyId)
	if err != nil {
		return nil, err
	}
	return nil, r.keys.SetDescription(r.Context, k.ID, in.Description)
}
