package iam

import "cairn/s3api/objects/rows"

// Lineage is an origin as other packages store it, so that its revocation can end what it has set up. The row of an origin
// may be removed with its user. That of its creator never is, so it decides from then on.
type Lineage struct {
	Origin  string `json:"origin,omitempty"`  // "": a login at an identity provider, which no revocation ends
	Creator string `json:"creator,omitempty"` // "": none, or Origin was kept at its revocation
}

// LineageOf returns the lineage of an origin.
func LineageOf(t *rows.Tx, origin string) (Lineage, error) {
	row, err := rows.GetOrNew[originRow](t, originsPrefix+origin)
	if err != nil {
		return Lineage{}, err
	}
	if revoked, err := isRevokedOrigin(t, row.By); revoked || err != nil {
		return Lineage{Origin: origin}, err
	}
	return Lineage{Origin: origin, Creator: row.By}, nil
}

// Revocable returns the origin whose revocation ends the lineage now, and whether that has happened. Corrupt: it may have.
func (l Lineage) Revocable(t *rows.Tx) (origin string, revoked bool, err error) {
	row, err := rows.Get[originRow](t, originsPrefix+l.Origin)
	if row != nil || err != nil || l.Creator == "" {
		return l.Origin, row != nil && row.Revoked, err
	}
	revoked, err = isRevokedOrigin(t, l.Creator)
	return l.Creator, revoked, err
}
