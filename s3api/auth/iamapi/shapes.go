package iamapi

import (
	"net/url"
	"strings"
	"time"

	"cairn/s3api/auth/iam"
)

// Shapes of responses: the names of fields are those of elements.

// list is encoded even if it is empty, because clients count its members without checking that it exists.
type list[T any] struct {
	Member []T `xml:"member"`
}

func listOf[T, U any](in []T, fn func(T) U) list[U] {
	out := list[U]{make([]U, len(in))}
	for i, v := range in {
		out.Member[i] = fn(v)
	}
	return out
}

func texts(in []string) list[string] { return list[string]{in} }

// more reports whether a listing is truncated, and where it continues.
type more struct {
	IsTruncated bool
	Marker      string `xml:",omitempty"`
}

func moreAt(next string) more { return more{next != "", next} }

func stamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05Z") }

// document returns a policy in the encoding of responses, that of RFC 3986.
func document(text string) string {
	text = strings.TrimPrefix(text, "\ufeff") // some editors add it, but JSON does not allow it
	return strings.ReplaceAll(url.QueryEscape(text), "+", "%20")
}

type tagShape struct{ Key, Value string }

func tagShapes(tags []iam.Tag) list[tagShape] {
	return listOf(tags, func(t iam.Tag) tagShape { return tagShape(t) })
}

// someTags returns nil if there are no tags, for responses that then omit the element.
func someTags(tags []iam.Tag) *list[tagShape] {
	if len(tags) == 0 {
		return nil
	}
	l := tagShapes(tags)
	return &l
}

type boundaryShape struct {
	PermissionsBoundaryType string
	PermissionsBoundaryArn  string
}

func boundary(arn string) *boundaryShape {
	if arn == "" {
		return nil
	}
	return &boundaryShape{"Policy", arn}
}

type userShape struct {
	Path                string `xml:",omitempty"`
	UserName            string `xml:",omitempty"`
	UserId              string
	Arn                 string
	CreateDate          string
	PermissionsBoundary *boundaryShape  `xml:",omitempty"`
	Tags                *list[tagShape] `xml:",omitempty"`
}

func userOf(e *iam.Entity) userShape {
	return userShape{e.Path, e.Name, e.ID, e.ARN(), stamp(e.Created), boundary(e.Boundary), someTags(e.Tags)}
}

type groupShape struct {
	Path       string
	GroupName  string
	GroupId    string
	Arn        string
	CreateDate string
}

func groupOf(e *iam.Entity) groupShape {
	return groupShape{e.Path, e.Name, e.ID, e.ARN(), stamp(e.Created)}
}

type roleShape struct {
	Path                     string
	RoleName                 string
	RoleId                   string
	Arn                      string
	CreateDate               string
	AssumeRolePolicyDocument string
	Description              string `xml:",omitempty"`
	MaxSessionDuration       int
	PermissionsBoundary      *boundaryShape  `xml:",omitempty"`
	Tags                     *list[tagShape] `xml:",omitempty"`
}

func roleOf(e *iam.Entity) roleShape {
	return roleShape{e.Path, e.Name, e.ID, e.ARN(), stamp(e.Created), document(e.Trust), e.Description, e.MaxSession, boundary(e.Boundary), someTags(e.Tags)}
}

type policyShape struct {
	PolicyName                    string
	PolicyId                      string
	Arn                           string
	Path                          string
	DefaultVersionId              string
	AttachmentCount               int
	PermissionsBoundaryUsageCount int
	IsAttachable                  bool
	Description                   string `xml:",omitempty"`
	CreateDate                    string
	UpdateDate                    string
	Tags                          *list[tagShape]     `xml:",omitempty"`
	PolicyVersionList             *list[versionShape] `xml:",omitempty"` // only for GetAccountAuthorizationDetails
}

func policyOf(m *iam.Managed) policyShape {
	return policyShape{m.Name, m.ID, m.ARN(), m.Path, "v" + itoa(m.Default), m.Attached, m.Bounding, true, m.Description, stamp(m.Created), stamp(m.Updated), someTags(m.Tags), nil}
}

type versionShape struct {
	Document         string `xml:",omitempty"`
	VersionId        string
	IsDefaultVersion bool
	CreateDate       string
}

func versionOf(m *iam.Managed, v *iam.Version, whole bool) versionShape {
	out := versionShape{"", v.ID(), v.Number == m.Default, stamp(v.Created)}
	if whole {
		out.Document = document(v.Text)
	}
	return out
}

type attachedShape struct{ PolicyName, PolicyArn string }

func attachedOf(arn string) attachedShape {
	return attachedShape{arn[strings.LastIndexByte(arn, '/')+1:], arn}
}
