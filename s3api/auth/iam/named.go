package iam

import (
	"crypto/sha256"
	"encoding/base32"
	"strings"
	"time"
)

// namedByAWS returns the AWS managed policies that are relevant for cairn: those for S3, IAM and STS.
func namedByAWS() map[string]*Managed {
	const all = `"Resource":"*"`
	allow := func(what string) string {
		return `{"Version":"2012-10-17","Statement":[{"Effect":"Allow",` + what + `,` + all + `}]}`
	}
	const changesOwn = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"iam:ChangePassword","Resource":"arn:aws:iam::*:user/${aws:username}"},` +
		`{"Effect":"Allow","Action":"iam:GetAccountPasswordPolicy","Resource":"*"}]}`
	made := time.Date(2015, 2, 6, 18, 40, 0, 0, time.UTC) // before any user was created
	out := map[string]*Managed{}
	for _, p := range []struct{ name, description, text string }{
		{"AdministratorAccess", "Everything, the identities of the account among it.", allow(`"Action":"*"`)},
		{"AmazonS3FullAccess", "Everything in all buckets of the account.", allow(`"Action":["s3:*"]`)},
		{"AmazonS3ReadOnlyAccess", "Reads and lists all buckets of the account.", allow(`"Action":["s3:Get*","s3:List*"]`)},
		{"IAMFullAccess", "Everything with users, groups, roles and policies.", allow(`"Action":["iam:*"]`)},
		{"IAMReadOnlyAccess", "Reads users, groups, roles and policies.", allow(`"Action":["iam:Get*","iam:List*","iam:Simulate*"]`)},
		{"IAMUserChangePassword", "Changes one's own password.", changesOwn},
		// Actions that reveal the keys of all users are excluded, too: a caller with a node, a backup or all encryption keys
		// needs no user. cairn:UseSite stands for iam:PassRole.
		{"PowerUserAccess", "Everything but users, groups, roles and policies.", allow(`"NotAction":["iam:*","cairn:ChangeUsers","cairn:ChangeDirectory","cairn:ChangeGroupMappings","cairn:CreateJoinToken","cairn:BackupMetadata","cairn:ExportKeys","cairn:ChangeSites","cairn:Import","cairn:UseSite","cairn:ChangeLimits"]`)},
		{"ReadOnlyAccess", "Reads and lists everything.", allow(`"Action":["s3:Get*","s3:List*","iam:Get*","iam:List*","iam:Simulate*","sts:Get*"]`)},
	} {
		sum := sha256.Sum256([]byte(p.name))
		out[strings.ToLower(p.name)] = &Managed{
			Owner: awsOwner, ID: (idPolicy + base32.StdEncoding.EncodeToString(sum[:]))[:idBytes], Name: p.name, Path: "/", Description: p.description,
			Created: made, Updated: made, Default: 1, Last: 1, Versions: []Version{{Number: 1, Created: made, Text: p.text}},
		}
	}
	return out
}
