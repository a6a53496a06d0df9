package kms

import (
	"context"
	"strings"

	"cairn/s3api/auth/policy"
)

// aliasesMax limits the aliases of a key that a condition sees. AWS allows 50 for each key.
const aliasesMax = 1000

// keyConditions are the condition keys of a request, together with those of its master key. They are the same for
// requests to KMS and through S3.
type keyConditions struct {
	ctx context.Context
	s   *Service
	who *Caller
	m   *master
	err error // the error of a condition that could not be looked up: without it, there is no decision
}

// Condition implements policy.Keys.
func (k *keyConditions) Condition(name string) []string {
	if tag, is := strings.CutPrefix(name, "aws:resourcetag/"); is {
		return policy.TagValue(k.m.row.Tags, func(t Tag) (string, string) { return t.Key, t.Value }, tag)
	}
	switch name {
	case "kms:calleraccount":
		return []string{policy.AccountNumber(k.who.Account)}
	case "kms:viaservice":
		if !k.who.ViaS3 {
			return nil
		}
		return []string{"s3." + k.s.cfg.Region + ".amazonaws.com"}
	case "kms:requestalias":
		_, bare, is := strings.Cut(k.who.Named, aliasPrefix)
		if !is {
			return nil
		}
		return []string{aliasPrefix + bare}
	case "kms:resourcealiases":
		return k.aliases()
	case "kms:keyspec", "kms:encryptionalgorithm":
		return []string{"SYMMETRIC_DEFAULT"}
	case "kms:keyusage":
		return []string{"ENCRYPT_DECRYPT"}
	case "kms:multiregion":
		return []string{"false"}
	}
	if k.who.Keys == nil {
		return nil
	}
	return k.who.Keys.Condition(name)
}

func (k *keyConditions) aliases() (names []string) {
	list, _, err := k.s.Aliases(k.ctx, k.m.row.Account, k.m.id, "", aliasesMax)
	if err != nil {
		k.err = err
	}
	for _, a := range list {
		names = append(names, a.Name)
	}
	return names
}
