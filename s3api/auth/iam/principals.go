package iam

import (
	"encoding/json"
	"strings"

	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// A policy names users and roles by their ARNs. It applies to the entities that have these ARNs when the policy is
// stored. A new user with the same name is a different user, and a renamed user remains the same one. So the unique IDs
// are stored with the policy.

// Nobody replaces the ID of a user or role that did not exist when an older policy was bound.
const Nobody = "-"

// Bind returns the unique IDs of the users and roles that a policy names, by their ARNs there. missing contains the
// names that do not exist. Bind does not check accounts.
func Bind(t *rows.Tx, document string) (ids map[string]string, missing []string, err error) {
	ids = map[string]string{}
	for _, p := range principals(document) {
		id, is, err := entityID(t, p)
		if err != nil {
			return nil, nil, err
		}
		switch {
		case id != "":
			ids[p] = id
		case is:
			missing = append(missing, p)
		}
	}
	return ids, missing, nil
}

// Current returns a policy with the current ARNs of the users and roles to which it was bound. A deleted user or role
// appears by its unique ID, as at AWS.
func Current(t *rows.Tx, document string, ids map[string]string) (string, error) {
	var pairs []string
	for arn, id := range ids {
		if id == Nobody {
			continue
		}
		who, err := rows.Get[Entity](t, entityKey(id))
		if err != nil && !errs.Is(err, errs.Corrupt) {
			return "", err
		}
		now := id
		if err == nil && who != nil {
			now = who.ARN()
			if _, session, is := strings.Cut(arn, ":assumed-role/"); is {
				now = "arn:aws:sts::" + who.Account + ":assumed-role/" + who.Name + session[strings.IndexByte(session, '/'):]
			}
		}
		if now != arn {
			for _, form := range written(document, arn) {
				pairs = append(pairs, form, `"`+now+`"`)
			}
		}
	}
	return strings.NewReplacer(pairs...).Replace(document), nil
}

// oneOrMore is one JSON value or a list of them, as policies allow for texts and statements.
type oneOrMore[T any] []T

func (l *oneOrMore[T]) UnmarshalJSON(text []byte) error {
	if text[0] == '[' {
		return json.Unmarshal(text, (*[]T)(l))
	}
	*l = make([]T, 1)
	return json.Unmarshal(text, &(*l)[0])
}

// principals returns the AWS principals in a policy that has been parsed before.
func principals(document string) (list []string) {
	var doc struct {
		Statement oneOrMore[struct {
			Principal, NotPrincipal json.RawMessage
		}]
	}
	if json.Unmarshal([]byte(document), &doc) != nil {
		return nil
	}
	for _, s := range doc.Statement {
		for _, named := range [...]json.RawMessage{s.Principal, s.NotPrincipal} {
			var p struct{ AWS oneOrMore[string] }
			if len(named) > 0 && named[0] == '{' && json.Unmarshal(named, &p) == nil {
				list = append(list, p.AWS...)
			}
		}
	}
	return list
}

// written returns the encodings of an ARN in a document: some libraries escape slashes.
func written(document, arn string) (forms []string) {
	for _, form := range []string{`"` + arn + `"`, `"` + strings.ReplaceAll(arn, "/", `\/`) + `"`} {
		if strings.Contains(document, form) {
			forms = append(forms, form)
		}
	}
	return forms
}

// entityID returns the unique ID of the user or role that a policy names, or of the role whose session it names. It
// returns "" if the user or role does not exist. is reports whether the name is one of these kinds.
func entityID(t *rows.Tx, name string) (id string, is bool, err error) {
	// Current returns a deleted user or role as its unique ID.
	if len(name) == idBytes && (strings.HasPrefix(name, idUser) || strings.HasPrefix(name, idRole)) {
		return "", true, nil
	}
	part := strings.SplitN(name, ":", 6)
	if len(part) != 6 || part[0] != "arn" || part[1] != "aws" || part[3] != "" {
		return "", false, nil
	}
	kind, path, _ := strings.Cut(part[5], "/")
	base := path[strings.LastIndexByte(path, '/')+1:]
	switch part[2] + " " + kind {
	case "sts assumed-role": // ROLE/SESSION
		var session string
		base, session, _ = strings.Cut(path, "/")
		if kind = string(KindRole); session == "" {
			return "", true, nil
		}
	case "iam user", "iam role":
	default:
		return "", false, nil
	}
	d := Directory{number: part[4]}
	e, err := d.find(t, Kind(kind), base)
	if isRefusal(err) {
		return "", true, nil
	}
	if err != nil || part[2] == "iam" && e.ARN() != name || part[2] == "sts" && e.Name != base {
		return "", true, err
	}
	return e.ID, true, nil
}
