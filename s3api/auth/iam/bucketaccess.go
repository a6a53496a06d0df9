package iam

import (
	"encoding/json"
	"slices"
	"strings"
)

type statement struct {
	Sid, Effect string
	Action      []string
	Resource    string
	Condition   map[string]map[string]string `json:",omitempty"`
}

// NewUserAccess is BucketAccess for the first policy of a user. It also allows SSE-KMS with the account's default key,
// which needs no permission at AWS. Other keys still need their own.
func NewUserAccess(buckets []string, prefix string, write bool, also ...string) string {
	key := statement{"DefaultKey", "Allow", []string{"kms:Decrypt"}, "*", map[string]map[string]string{
		"ForAnyValue:StringEquals": {"kms:ResourceAliases": "alias/aws/s3"}, "Null": {"kms:ViaService": "false"},
	}}
	if write {
		key.Action = append(key.Action, "kms:GenerateDataKey")
	}
	if len(buckets) == 1 {
		return encodePolicy(append(bucketStatements(buckets[0], prefix, write, also), key))
	}
	var all []sharedStatement // statements of its own for each bucket would exceed the size of a user's policies
	for _, bucket := range buckets {
		for i, s := range append(bucketStatements(bucket, prefix, write, also), key) {
			if i == len(all) {
				all = append(all, sharedStatement{statement: s})
			}
			if !slices.Contains(all[i].Resource, s.Resource) {
				all[i].Resource = append(all[i].Resource, s.Resource)
			}
		}
	}
	return encodePolicy(all)
}

// sharedStatement is a statement for several resources.
type sharedStatement struct {
	statement
	Resource []string
}

// BucketAccess returns a policy for access to one bucket, or to the keys with a prefix in it. The policy allows reading
// and listing. With write, it also allows putting and deleting objects. It allows reading noncurrent versions, but not
// deleting them. ListBuckets returns only this bucket, so that programs and the console find it. also names further
// actions to allow on the same objects.
func BucketAccess(bucket, prefix string, write bool, also ...string) string {
	return encodePolicy(bucketStatements(bucket, prefix, write, also))
}

func bucketStatements(bucket, prefix string, write bool, also []string) []statement {
	const arn = "arn:aws:s3:::"
	list := statement{"List", "Allow", []string{"s3:ListBucket", "s3:ListBucketVersions"}, arn + bucket, nil}
	if prefix != "" {
		list.Condition = map[string]map[string]string{"StringLike": {"s3:prefix": literal(prefix) + "*"}}
	}
	look := statement{"Bucket", "Allow", []string{"s3:GetBucketLocation", "s3:GetBucketVersioning", "s3:ListAllMyBuckets"}, arn + bucket, nil}
	objects := statement{
		"Objects",
		"Allow",
		[]string{
			"s3:GetObject", "s3:GetObjectAttributes", "s3:GetObjectTagging", "s3:GetObjectVersion", "s3:GetObjectVersionAttributes",
			"s3:GetObjectVersionTagging",
		},
		arn + bucket + "/" + literal(prefix) + "*",
		nil,
	}
	objects.Action = append(objects.Action, "s3:ListObjectAnnotations", "s3:ListObjectVersionAnnotations") // aws s3 cp --copy-props all
	if write {
		list.Action = append(list.Action, "s3:ListBucketMultipartUploads") // programs resume and clean up their uploads
		objects.Action = append(objects.Action, "s3:PutObject", "s3:PutObjectTagging", "s3:DeleteObject", "s3:DeleteObjectTagging",
			"s3:AbortMultipartUpload", "s3:ListMultipartUploadParts", "s3:RestoreObject")
	}
	if write && prefix == "" { // a quota's usage would reveal the size of other folders
		look.Action = append(look.Action, "cairn:GetLimits")
	}
	objects.Action = append(objects.Action, also...)
	return []statement{list, look, objects}
}

func encodePolicy[S statement | sharedStatement](statements []S) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	_ = e.Encode(struct { // cannot fail for texts
		Version   string
		Statement []S
	}{"2012-10-17", statements})
	return strings.TrimSpace(b.String())
}

// literal returns a policy pattern that matches only text itself.
func literal(text string) string {
	return strings.NewReplacer("$", "${$}", "*", "${*}", "?", "${?}").Replace(text)
}
