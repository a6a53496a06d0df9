package iam_test

import (
	"fmt"
	"strings"
	"testing"

	"cairn/s3api/auth/iam"
)

func TestPagesOfLargeEntriesEndEarlyAndMissNothing(t *testing.T) {
	const count = 250
	b := newBench(t)
	text := `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::b/` +
		strings.Repeat("x", 5900) + `"}]}`
	var tags []iam.Tag
	for i := range 25 {
		tags = append(tags, iam.Tag{Key: fmt.Sprint("k", i), Value: strings.Repeat("v", 250)})
	}
	for i := range count {
		_, err := b.d.CreatePolicy(t.Context(), fmt.Sprint("p", i), "/", "", text, nil)
		b.want("policy", err, "")
		_, err = b.d.Create(t.Context(), iam.Entity{Kind: iam.KindUser, Name: fmt.Sprint("U", i), Tags: tags})
		b.want("user", err, "")
	}
	for what, list := range map[string]func(iam.Page) (int, string, error){
		"policies": func(p iam.Page) (int, string, error) {
			page, next, err := b.d.Policies(t.Context(), iam.PolicyFilter{Page: p, Local: true})
			return len(page), next, err
		},
		"users": func(p iam.Page) (int, string, error) {
			page, next, err := b.d.List(t.Context(), iam.KindUser, p)
			return len(page), next, err
		},
	} {
		first, next, err := list(iam.Page{Max: 1000})
		b.want(what, err, "")
		second, end, err := list(iam.Page{Max: 1000, After: next})
		b.want(what, err, "")
		if first == count || first+second != count || end != "" {
			t.Errorf("%s: got pages of %d and %d, want two with %d together", what, first, second, count)
		}
	}
}
