package kmsapi_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/kms"
	"cairn/s3api/kms/kmsapi"
	"cairn/s3api/wire/awsjson"
	"cairn/storage/codec/seal"
	"cairn/test/testkit/iamtest"
)

const number = "111122223333"

// client sends requests as a caller.
type client struct {
	*testing.T
	h     *awsjson.Handler
	who   *policy.Identity
	users *iam.Directory
}

func root(account string) *policy.Identity {
	n := policy.AccountNumber(account)
	return &policy.Identity{Account: account, Number: n, ARN: "arn:aws:iam::" + n + ":root", UserID: n, Type: "Account", Root: true}
}

func newClient(t *testing.T) *client {
	m, keys := &iamtest.Meta{}, func() ([]seal.Key, error) { return []seal.Key{{1}}, nil }
	people, err := iam.New(iam.Config{Meta: m, Accounts: []iam.Account{{ID: number, Name: "root"}}, Seal: keys})
	if err != nil {
		t.Fatal(err)
	}
	users, err := people.In(number)
	if err != nil {
		t.Fatal(err)
	}
	return &client{t, awsjson.New(awsjson.Config{}, kmsapi.Service(kms.New(kms.Config{Meta: m, Seal: keys}))), root(number), users}
}

func (c *client) user(name, document string) *client {
	c.Helper()
	p, err := policy.ParseIdentity([]byte(document))
	if err != nil {
		c.Fatal(err)
	}
	u, err := c.users.Create(c.Context(), iam.Entity{Kind: iam.KindUser, Name: name})
	if err != nil {
		c.Fatal(err)
	}
	return &client{c.T, c.h, &policy.Identity{Account: number, Number: number, ARN: u.ARN(), UserID: u.ID, Name: name, Type: "User", Policies: []*policy.Policy{p}}, c.users}
}

type answer map[string]any

func (a answer) of(path string) any {
	var v any = map[string]any(a)
	for name := range strings.SplitSeq(path, ".") {
		m, _ := v.(map[string]any)
		v = m[name]
	}
	return v
}

func (a answer) text(path string) string {
	s, _ := a.of(path).(string)
	return s
}

// does sends a request, which must succeed, or fail with this code.
func (c *client) does(action, code string, in map[string]any) answer {
	c.Helper()
	body, err := json.Marshal(in)
	if err != nil {
		c.Fatal(err)
	}
	call, err := c.h.Find("TrentService."+action, body)
	if err != nil {
		c.Fatal(err)
	}
	call.Context, call.Who, call.Region, call.Time = c.Context(), c.who, "us-east-1", time.Now()
	status, text, _ := c.h.Respond(call)
	out := answer{}
	if err := json.Unmarshal(text, &out); err != nil {
		c.Fatalf("%s: %s", action, text)
	}
	if out.text("__type") != code || (status == 200) != (code == "") {
		c.Fatalf("%s %s: %d %s, want %q", action, body, status, text, code)
	}
	return out
}

type in = map[string]any

// TestKeys covers the life of a key as aws-cli and Terraform see it.
func TestKeys(t *testing.T) {
	c := newClient(t)
	made := c.does("CreateKey", "", in{"Description": "photos", "Tags": []in{{"TagKey": "team", "TagValue": "a"}}, "KeySpec": "SYMMETRIC_DEFAULT", "Origin": "AWS_KMS", "MultiRegion": false})
	id, arn := made.text("KeyMetadata.KeyId"), made.text("KeyMetadata.Arn")
	if arn != "arn:aws:kms:us-east-1:"+number+":key/"+id || made.text("KeyMetadata.KeyState") != "Enabled" || made.of("KeyMetadata.Enabled") != true {
		t.Fatal(made)
	}
	c.does("CreateAlias", "", in{"AliasName": "alias/photos", "TargetKeyId": id})
	c.does("CreateAlias", "AlreadyExistsException", in{"AliasName": "alias/photos", "TargetKeyId": id})
	c.does("CreateAlias", "InvalidAliasNameException", in{"AliasName": "alias/aws/x", "TargetKeyId": id})
	for _, name := range []string{id, arn, "alias/photos", "arn:aws:kms:us-east-1:" + number + ":alias/photos"} {
		if got := c.does("DescribeKey", "", in{"KeyId": name}); got.text("KeyMetadata.Arn") != arn {
			t.Errorf("%s: %v", name, got)
		}
	}
	for _, name := range []string{"alias/none", "none", strings.Replace(id, id[:1], "g", 1), "arn:aws:kms:us-east-1:999999999999:key/" + id, strings.Repeat("a", 5000)} {
		c.does("DescribeKey", "NotFoundException", in{"KeyId": name})
	}
	if list := c.does("ListAliases", "", in{"KeyId": id}).of("Aliases").([]any); len(list) != 1 {
		t.Error(list)
	}
	for range 4 {
		c.does("CreateKey", "", nil)
	}
	seen, marker := map[string]bool{}, ""
	for page := 0; page == 0 || marker != ""; page++ {
		ask := in{"Limit": 2}
		if marker != "" {
			ask["Marker"] = marker
		}
		got := c.does("ListKeys", "", ask)
		for _, k := range got.of("Keys").([]any) {
			seen[k.(in)["KeyId"].(string)] = true
		}
		marker = got.text("NextMarker")
	}
	if len(seen) != 5 || !seen[id] {
		t.Errorf("listed %v", seen)
	}

	c.does("EnableKeyRotation", "", in{"KeyId": id, "RotationPeriodInDays": 100})
	if s := c.does("GetKeyRotationStatus", "", in{"KeyId": id}); s.of("KeyRotationEnabled") != true || s.of("RotationPeriodInDays") != 100.0 || s.of("NextRotationDate") == nil {
		t.Error(s)
	}
	c.does("RotateKeyOnDemand", "", in{"KeyId": id})
	if r := c.does("ListKeyRotations", "", in{"KeyId": id}).of("Rotations").([]any); len(r) != 1 || r[0].(in)["RotationType"] != "ON_DEMAND" {
		t.Error(r)
	}
	c.does("DisableKeyRotation", "", in{"KeyId": id})
	c.does("EnableKeyRotation", "ValidationException", in{"KeyId": id, "RotationPeriodInDays": 1})

	c.does("TagResource", "", in{"KeyId": id, "Tags": []in{{"TagKey": "cost", "TagValue": "1"}}})
	c.does("UntagResource", "", in{"KeyId": id, "TagKeys": []string{"team"}})
	if tags := c.does("ListResourceTags", "", in{"KeyId": id}).of("Tags").([]any); len(tags) != 1 || tags[0].(in)["TagKey"] != "cost" {
		t.Error(tags)
	}
	c.does("DisableKey", "", in{"KeyId": id})
	c.does("Encrypt", "DisabledException", in{"KeyId": id, "Plaintext": "AAAA"})
	c.does("EnableKey", "", in{"KeyId": id})
	if d := c.does("ScheduleKeyDeletion", "", in{"KeyId": id, "PendingWindowInDays": 7}); d.text("KeyState") != "PendingDeletion" || d.of("DeletionDate") == nil {
		t.Error(d)
	}
	c.does("Encrypt", "KMSInvalidStateException", in{"KeyId": id, "Plaintext": "AAAA"})
	c.does("ScheduleKeyDeletion", "KMSInvalidStateException", in{"KeyId": id})
	c.does("CancelKeyDeletion", "", in{"KeyId": id})
	if got := c.does("DescribeKey", "", in{"KeyId": id}); got.text("KeyMetadata.KeyState") != "Disabled" {
		t.Error(got)
	}
	c.does("ScheduleKeyDeletion", "ValidationException", in{"KeyId": id, "PendingWindowInDays": 1})
}

// TestCryptography: a ciphertext can be decrypted with its context, and encrypted again with another key without
// revealing the text.
func TestCryptography(t *testing.T) {
	c := newClient(t)
	one, two := c.does("CreateKey", "", nil).text("KeyMetadata.Arn"), c.does("CreateKey", "", nil).text("KeyMetadata.KeyId")
	enc := in{"for": "test"}
	sealed := c.does("Encrypt", "", in{"KeyId": one, "Plaintext": "c2VjcmV0", "EncryptionContext": enc}).text("CiphertextBlob")
	if got := c.does("Decrypt", "", in{"CiphertextBlob": sealed, "EncryptionContext": enc}); got.text("Plaintext") != "c2VjcmV0" || got.text("KeyId") != one {
		t.Error(got)
	}
	c.does("Decrypt", "InvalidCiphertextException", in{"CiphertextBlob": sealed})
	c.does("Decrypt", "InvalidCiphertextException", in{"CiphertextBlob": "AAAA"})
	c.does("Decrypt", "IncorrectKeyException", in{"CiphertextBlob": sealed, "EncryptionContext": enc, "KeyId": two})
	moved := c.does("ReEncrypt", "", in{"CiphertextBlob": sealed, "SourceEncryptionContext": enc, "DestinationKeyId": two}).text("CiphertextBlob")
	if got := c.does("Decrypt", "", in{"CiphertextBlob": moved, "KeyId": two}); got.text("Plaintext") != "c2VjcmV0" {
		t.Error(got)
	}
	data := c.does("GenerateDataKey", "", in{"KeyId": one, "KeySpec": "AES_256"})
	if got := c.does("Decrypt", "", in{"CiphertextBlob": data.text("CiphertextBlob")}); got.text("Plaintext") != data.text("Plaintext") || len(data.text("Plaintext")) != 44 {
		t.Error(got)
	}
	if only := c.does("GenerateDataKeyWithoutPlaintext", "", in{"KeyId": one, "NumberOfBytes": 5}); only.of("Plaintext") != nil {
		t.Error(only)
	}
	c.does("GenerateDataKey", "ValidationException", in{"KeyId": one})
	// Unsupported parameters are rejected by name, not ignored.
	c.does("Encrypt", "ValidationException", in{"KeyId": one, "Plaintext": "AAAA", "GrantTokens": []string{"a"}})
	c.does("CreateKey", "UnsupportedOperationException", in{"KeySpec": "RSA_2048"})
	c.does("Sign", "UnsupportedOperationException", nil)
}

// TestRights: users can use keys as policies allow. The policy of a key decides, even for the account that owns it.
func TestRights(t *testing.T) {
	c := newClient(t)
	arn := c.does("CreateKey", "", in{"Tags": []in{{"TagKey": "team", "TagValue": "a"}}}).text("KeyMetadata.Arn")
	nobody := c.user("nobody", `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}`)
	ann := c.user("ann", `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":["kms:Encrypt","kms:GetKeyPolicy"],"Resource":"`+arn+`","Condition":{"StringEquals":{"kms:EncryptionContext:for":"test","aws:ResourceTag/team":"a"}}}}`)
	for action, ask := range map[string]in{"CreateKey": nil, "ListKeys": nil, "DescribeKey": {"KeyId": arn}, "Encrypt": {"KeyId": arn, "Plaintext": "AAAA"}, "ScheduleKeyDeletion": {"KeyId": arn}} {
		nobody.does(action, "AccessDeniedException", ask)
	}
	sealed := ann.does("Encrypt", "", in{"KeyId": arn, "Plaintext": "AAAA", "EncryptionContext": in{"for": "test"}}).text("CiphertextBlob")
	ann.does("Encrypt", "AccessDeniedException", in{"KeyId": arn, "Plaintext": "AAAA"})
	ann.does("Decrypt", "AccessDeniedException", in{"CiphertextBlob": sealed, "EncryptionContext": in{"for": "test"}})

	other := &client{t, c.h, root("444455556666"), nil}
	other.does("Decrypt", "AccessDeniedException", in{"CiphertextBlob": sealed, "EncryptionContext": in{"for": "test"}})
	document := func(who, actions string) string {
		return `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::` + number + `:root"},"Action":"kms:*","Resource":"*"},
			{"Effect":"Allow","Principal":{"AWS":"` + who + `"},"Action":` + actions + `,"Resource":"*"}]}`
	}
	c.does("PutKeyPolicy", "", in{"KeyId": arn, "Policy": document("444455556666", `"kms:Decrypt"`)})
	other.does("Decrypt", "", in{"CiphertextBlob": sealed, "EncryptionContext": in{"for": "test"}})
	other.does("Encrypt", "AccessDeniedException", in{"KeyId": arn, "Plaintext": "AAAA"})
	c.does("PutKeyPolicy", "", in{"KeyId": arn, "Policy": document(nobody.who.ARN, `"kms:DescribeKey"`)})
	nobody.does("DescribeKey", "", in{"KeyId": arn}) // the key's policy names the user itself
	only := `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"` + nobody.who.ARN + `"},"Action":"kms:*","Resource":"*"}]}`
	// The caller could not revert this policy.
	c.does("PutKeyPolicy", "MalformedPolicyDocumentException", in{"KeyId": arn, "Policy": only})
	c.does("PutKeyPolicy", "MalformedPolicyDocumentException", in{"KeyId": arn, "Policy": `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:*","Resource":"*"}]}`})
	c.does("PutKeyPolicy", "", in{"KeyId": arn, "Policy": only, "BypassPolicyLockoutSafetyCheck": true})
	c.does("DescribeKey", "AccessDeniedException", in{"KeyId": arn})
	nobody.does("DescribeKey", "", in{"KeyId": arn})
}
