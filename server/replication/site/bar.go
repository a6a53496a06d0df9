package site

// While a store of format 6 could be rolled back, 0.7.0 stored the old store of an import as a cairn site with one of these
// IDs, to which 0.6.0 sends nothing. Such a row stays until the site is registered again, or the import ends.
const (
	barredID = "waits-for-import-switched"
	// barredUnencryptedID stands for Site.AllowUnencrypted, which a cairn site must not have.
	barredUnencryptedID = barredID + "-unencrypted"
)

// realSite returns the site of a row as it was registered, without its secrets.
func (r *row) realSite() Site {
	s := r.Site
	s.LacksSecret = len(r.Sealed) == 0
	isBarred := s.Store == barredID || s.Store == barredUnencryptedID
	if s.Name == OldStore && isBarred {
		s.AllowUnencrypted = s.Store == barredUnencryptedID
		s.Kind, s.Store = S3, ""
	}
	return s
}
