package site

import (
	"reflect"
	"testing"
)

func TestBarredOldStoreIsReadAsItWasRegistered(t *testing.T) {
	for id, unencrypted := range map[string]bool{"waits-for-import-switched": false, "waits-for-import-switched-unencrypted": true} {
		stored := row{Site: Site{Name: OldStore, Kind: Cairn, Store: id}, Sealed: []byte("secret")}
		want := Site{Name: OldStore, Kind: S3, AllowUnencrypted: unencrypted}
		if got := stored.realSite(); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", id, got, want)
		}
	}
}
