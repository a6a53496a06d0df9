package iamapi

import (
	"slices"
	"strings"

	"cairn/s3api/auth/iam"
)

func providers() []action {
	const arn = "OpenIDConnectProviderArn"
	one := named(arn)
	update := func(fn func(*request, *iam.OIDC) error) func(*request) (any, error) {
		return func(r *request) (any, error) {
			return nil, r.dir.UpdateProvider(r.ctx, r.text(arn), func(o *iam.OIDC) error { return fn(r, o) })
		}
	}
	return []action{
		{"CreateOpenIDConnectProvider", "Url* ClientIDList[] ThumbprintList[] Tags[Key,Value]", newProvider, func(r *request) (any, error) {
			o, err := r.dir.CreateProvider(r.ctx, iam.OIDC{URL: r.text("Url"), ClientIDs: r.list("ClientIDList"), Thumbprints: r.list("ThumbprintList"), Tags: r.tags()})
			if err != nil {
				return nil, err
			}
			return struct {
				OpenIDConnectProviderArn string
				Tags                     *list[tagShape] `xml:",omitempty"`
			}{o.ARN(), someTags(o.Tags)}, nil
		}},
		{"GetOpenIDConnectProvider", arn + "*", one, func(r *request) (any, error) {
			o, err := r.dir.Provider(r.ctx, r.text(arn))
			if err != nil {
				return nil, err
			}
			_, url, _ := strings.Cut(o.URL, "://") // AWS returns it without the scheme
			return struct {
				Url            string
				ClientIDList   list[string]
				ThumbprintList list[string]
				CreateDate     string
				Tags           list[tagShape]
			}{url, texts(o.ClientIDs), texts(o.Thumbprints), stamp(o.Created), tagShapes(o.Tags)}, nil
		}},
		{"ListOpenIDConnectProviders", "", listed("oidc-provider"), func(r *request) (any, error) {
			all, err := r.dir.Providers(r.ctx)
			type shape struct{ Arn string }
			return struct{ OpenIDConnectProviderList list[shape] }{listOf(all, func(o *iam.OIDC) shape { return shape{o.ARN()} })}, err
		}},
		{"DeleteOpenIDConnectProvider", arn + "*", one, func(r *request) (any, error) {
			return nil, r.dir.DeleteProvider(r.ctx, r.text(arn))
		}},
		{"AddClientIDToOpenIDConnectProvider", arn + "* ClientID*", one, update(func(r *request, o *iam.OIDC) error {
			if !slices.Contains(o.ClientIDs, r.text("ClientID")) {
				o.ClientIDs = append(o.ClientIDs, r.text("ClientID"))
			}
			return nil
		})},
		{"RemoveClientIDFromOpenIDConnectProvider", arn + "* ClientID*", one, update(func(r *request, o *iam.OIDC) error {
			o.ClientIDs = slices.DeleteFunc(o.ClientIDs, func(id string) bool { return id == r.text("ClientID") })
			return nil
		})},
		{"UpdateOpenIDConnectProviderThumbprint", arn + "* ThumbprintList[]", one, update(func(r *request, o *iam.OIDC) error {
			o.Thumbprints = r.list("ThumbprintList")
			return nil
		})},
		{"TagOpenIDConnectProvider", arn + "* Tags[Key,Value]*", one, update(func(r *request, o *iam.OIDC) error { return o.Tag(r.tags()) })},
		{"UntagOpenIDConnectProvider", arn + "* TagKeys[]*", one, update(func(r *request, o *iam.OIDC) error {
			o.Untag(r.list("TagKeys"))
			return nil
		})},
		{"ListOpenIDConnectProviderTags", arn + "*" + paging, one, func(r *request) (any, error) {
			o, err := r.dir.Provider(r.ctx, r.text(arn))
			if err != nil {
				return nil, err
			}
			return r.listTags(o.Tags)
		}},
	}
}

func newProvider(r *request) ([]string, error) {
	o := iam.OIDC{Account: r.dir.Number(), URL: r.text("Url")}
	return []string{o.ARN()}, nil
}
