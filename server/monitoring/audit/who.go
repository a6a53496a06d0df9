package audit

import (
	"strings"

	"cairn/s3api"
	"cairn/s3api/auth/policy"
)

// number returns the account's number, or "" if it has none.
func (r *records) number(account string) string {
	if account == "" {
		return ""
	}
	r.mu.RLock()
	n, ok := r.numbers[account]
	r.mu.RUnlock()
	if !ok {
		n = policy.AccountNumber(account)
		r.mu.Lock()
		if len(r.numbers) >= whoMax {
			clear(r.numbers)
		}
		r.numbers[strings.Clone(account)] = n
		r.mu.Unlock()
	}
	return n
}

// appendWho appends the caller's identity.
func (r *records) appendWho(b []byte, c *s3api.Call) []byte {
	if c.Account.ID == "" { // the client did not prove that it has the key
		b = append(b, `{"type":"AWSAccount","principalId":"","accountId":"ANONYMOUS_PRINCIPAL"`...)
		if c.AccessKey != "" {
			b = text(b, `,"accessKeyId":`, c.AccessKey)
		}
		return append(b, '}')
	}
	k := whoKey{c.Account.Identity, c.Account.ID, c.AccessKey}
	r.mu.RLock()
	who, ok := r.who[k]
	r.mu.RUnlock()
	if !ok {
		who = r.identity(c)
		k.account, k.accessKey = strings.Clone(k.account), strings.Clone(k.accessKey)
		r.mu.Lock()
		if len(r.who) >= whoMax {
			clear(r.who)
		}
		r.who[k] = who
		r.mu.Unlock()
	}
	return append(b, who...)
}

func (r *records) identity(c *s3api.Call) []byte {
	number, id := r.number(c.Account.ID), c.Account.Identity
	var b []byte
	if id == nil || id.Root && id.Session == nil {
		b = text(b, `{"type":"Root","principalId":`, number)
		b = text(b, `,"arn":`, "arn:aws:iam::"+number+":root")
		b = text(b, `,"userName":`, c.Account.DisplayName)
	} else {
		kind := map[string]string{"User": "IAMUser", "Account": "Root", "AssumedRole": "AssumedRole", "FederatedUser": "FederatedUser"}[id.Type]
		b = text(b, `{"type":`, kind)
		b = text(b, `,"principalId":`, id.UserID)
		b = text(b, `,"arn":`, id.ARN)
		if id.Name != "" {
			b = text(b, `,"userName":`, id.Name)
		}
		if id.RoleARN != "" {
			role, _, _ := strings.Cut(id.UserID, ":")
			b = text(b, `,"sessionContext":{"sessionIssuer":{"type":"Role","principalId":`, role)
			b = text(b, `,"arn":`, id.RoleARN)
			b = text(b, `,"accountId":`, number)
			b = text(b, `,"userName":`, id.RoleARN[strings.LastIndexByte(id.RoleARN, '/')+1:])
			b = append(b, "}}"...)
		}
	}
	b = text(b, `,"accountId":`, number)
	if c.AccessKey != "" {
		b = text(b, `,"accessKeyId":`, c.AccessKey)
	}
	return append(b, '}')
}
