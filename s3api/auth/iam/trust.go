package iam

import (
	"strings"

	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
)

func checkTrust(text string) error {
	if err := checkText(text); err != nil {
		return err
	}
	p, err := policy.ParseTrust([]byte(text))
	if err == nil {
		err = p.Unsupported()
	}
	if err == nil {
		err = p.CheckSharedIssuers()
	}
	if err != nil {
		return Malformed(err)
	}
	return checkSize(TrustPolicyMax, "ACLSizePerRole", text)
}

// idsOf returns the unique IDs of the users and roles that a trust policy names, by their ARNs there. It rejects names
// that do not exist: a typing error would later give permissions to a new user with that name.
func (d *Directory) idsOf(t *rows.Tx, trust string) (map[string]string, error) {
	var ids map[string]string
	for _, p := range principals(trust) {
		id, there, err := d.s.principal(t, p)
		if err != nil {
			return nil, err
		}
		if !there || id != "" && len(written(trust, p)) == 0 {
			return nil, refuse(MalformedPolicyDocument, "Invalid principal in policy: \"AWS\":%q", p)
		}
		if id != "" {
			if ids == nil {
				ids = map[string]string{}
			}
			ids[p] = id
		}
	}
	return ids, nil
}

// trustNow returns a role's trust policy with the current ARNs.
func (e *Entity) trustNow(t *rows.Tx) (string, error) { return Current(t, e.Trust, e.Principals) }

// principal checks that an AWS principal of a policy exists. For a user, a role or a role session, it returns the
// unique ID.
func (s *Service) principal(t *rows.Tx, name string) (id string, there bool, err error) {
	if _, err := s.In(name); err == nil || name == "*" || s.accounts[name].ID != "" {
		return "", true, nil
	}
	part := strings.SplitN(name, ":", 6)
	if len(part) != 6 || s.accounts[part[4]].ID == "" {
		return "", false, nil
	}
	// The account itself always exists. Federated users exist only while their sessions last.
	if name == "arn:aws:iam::"+part[4]+":root" || part[2] == "sts" && strings.HasPrefix(part[5], "federated-user/") {
		return "", true, nil
	}
	id, _, err = entityID(t, name)
	return id, id != "", err
}
