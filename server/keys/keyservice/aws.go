package keyservice

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"cairn/s3api/kms"
	"cairn/storage/base/errs"
)

// awsKMS is a key service with the AWS KMS API. cairn needs only two of its actions, so it does not use the AWS SDK,
// which would add a megabyte to the binary.
type awsKMS struct {
	web
	url, region string
	keys        aws.Credentials
	signer      *v4.Signer
}

func newAWS(w web, o *kms.ExternalService) (kms.Wrapper, error) {
	a := &awsKMS{web: w, url: strings.TrimSuffix(o.URL, "/") + "/", region: cmp.Or(o.Region, regionOf(o.URL), "us-east-1"), signer: v4.NewSigner(),
		keys: aws.Credentials{AccessKeyID: o.Secrets["access-key"], SecretAccessKey: o.Secrets["secret-key"], SessionToken: o.Secrets["session-token"]}}
	if a.keys.AccessKeyID == "" || a.keys.SecretAccessKey == "" {
		return nil, errs.New(errs.InvalidArgument, "", o.Name, "a service with AWS's KMS API is asked with an access-key and a secret-key")
	}
	return a, nil
}

// regionOf returns the region in the address of an endpoint, or "". AWS's endpoints have it after "kms":
// kms.eu-west-1.amazonaws.com, kms-fips.us-gov-west-1.api.aws, vpce-1-2.kms.eu-west-1.vpce.amazonaws.com.
func regionOf(endpoint string) string {
	u, err := url.Parse(endpoint)
	if err != nil {
		return ""
	}
	labels := strings.Split(strings.ToLower(u.Hostname()), ".")
	for i, label := range labels[:len(labels)-1] {
		if (label == "kms" || label == "kms-fips") && isRegion(labels[i+1]) {
			return labels[i+1]
		}
	}
	return ""
}

// isRegion reports whether a label is like us-east-1 or us-gov-west-1.
func isRegion(label string) bool {
	parts := strings.Split(label, "-")
	if len(parts) < 3 || len(parts[0]) < 2 {
		return false
	}
	for i, p := range parts {
		set := "abcdefghijklmnopqrstuvwxyz"
		if i == len(parts)-1 {
			set = "0123456789"
		}
		if p == "" || strings.Trim(p, set) != "" {
			return false
		}
	}
	return true
}

func (a *awsKMS) Wrap(ctx context.Context, key string, text []byte) ([]byte, error) {
	var out struct{ CiphertextBlob []byte }
	err := a.act(ctx, "Encrypt", struct {
		KeyId     string
		Plaintext []byte
	}{key, text}, &out)
	if err == nil && len(out.CiphertextBlob) == 0 {
		err = errs.New(errs.Unavailable, "", a.name, "its response has no ciphertext")
	}
	return out.CiphertextBlob, err
}

// Unwrap names no key, because the ciphertext does. The current key may be a different one: with AWS's manual rotation,
// an alias is pointed to a new key.
func (a *awsKMS) Unwrap(ctx context.Context, _ string, sealed []byte) ([]byte, error) {
	var out struct{ Plaintext []byte }
	err := a.act(ctx, "Decrypt", struct{ CiphertextBlob []byte }{sealed}, &out)
	return out.Plaintext, err
}

func (a *awsKMS) act(ctx context.Context, action string, in, out any) error {
	got, err := a.ask(ctx, http.MethodPost, a.url, in, func(r *http.Request, body []byte) error {
		r.Header.Set("Content-Type", "application/x-amz-json-1.1")
		r.Header.Set("X-Amz-Target", "TrentService."+action)
		sum := sha256.Sum256(body)
		return a.signer.SignHTTP(ctx, a.keys, r, hex.EncodeToString(sum[:]), "kms", a.region, time.Now())
	})
	if err != nil {
		return err
	}
	if got.status == http.StatusOK {
		if json.Unmarshal(got.body, out) != nil {
			return a.nonsense(got)
		}
		return nil
	}
	var said struct {
		Type    string `json:"__type"`
		Message string
	}
	if json.Unmarshal(got.body, &said) != nil || said.Type == "" {
		return a.nonsense(got)
	}
	code := said.Type[strings.LastIndexByte(said.Type, '#')+1:]
	kind := errs.Unavailable
	switch code {
	case "NotFoundException":
		kind = errs.NotFound
	case "DisabledException", "KMSInvalidStateException", "InvalidKeyUsageException", "UnsupportedOperationException", "ValidationException":
		kind = errs.InvalidState
	case "InvalidCiphertextException", "IncorrectKeyException":
		kind = errs.Corrupt
	case "AccessDeniedException", "UnrecognizedClientException", "InvalidSignatureException", "IncompleteSignatureException", "ExpiredTokenException", "MissingAuthenticationTokenException":
		kind = errs.AccessDenied
	}
	return a.refused(kind, got, code+" "+said.Message)
}
