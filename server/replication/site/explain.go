package site

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"

	"cairn/s3api/client"
)

// Explain returns the cause of an error of a link and what to do about it, followed by the error itself. Other errors
// keep their text.
func Explain(err error) string {
	cause := causeOfConnection(err)
	if e := (*Error)(nil); errors.As(err, &e) {
		cause = causeOfResponse(e)
	}
	if cause == "" {
		return err.Error()
	}
	return cause + " (" + err.Error() + ")"
}

func causeOfResponse(e *Error) string {
	switch {
	case e.Code == "InvalidAccessKeyId", e.Code == "ExpiredToken", e.Code == "InvalidToken":
		return "the site rejects the credentials, because the access key is unknown, disabled or expired: enable it there, or register the site again with --replace and a new key"
	case e.Code == "SignatureDoesNotMatch":
		return "the site rejects the credentials: check the secret key, and that no proxy changes the Host header"
	case e.Code == "RequestTimeTooSkewed":
		return "the clocks of the two sites differ by more than 10 minutes: correct the wrong one"
	case e.Code == "AccessDenied":
		return "the user at the site lacks a permission: give it the policy from docs/guides/replication.md"
	case e.Code == "NoSuchBucket":
		return "the destination bucket does not exist: create it there, with versioning"
	case e.OtherRegion() != "":
		return "the bucket is in region " + e.Region + ", which has another endpoint: at AWS, use https://s3." + e.Region + ".amazonaws.com"
	case e.Status == http.StatusInsufficientStorage:
		return "the site is full: add drives there, or delete objects"
	case e.Overloaded() && e.Status < http.StatusInternalServerError:
		return "the site limits the rate of requests: try again later, or raise its limit"
	case e.Status >= http.StatusInternalServerError && e.Status != http.StatusNotImplemented:
		return "the site is unavailable: check its status"
	}
	return ""
}

// hasDottedBucket reports whether a wildcard of the certificate would match the host if it could include dots.
func hasDottedBucket(e x509.HostnameError) bool {
	return slices.ContainsFunc(e.Certificate.DNSNames, func(name string) bool {
		return strings.HasPrefix(name, "*.") && strings.HasSuffix(e.Host, name[1:])
	})
}

func causeOfConnection(err error) string {
	var (
		authority x509.UnknownAuthorityError
		host      x509.HostnameError
		invalid   x509.CertificateInvalidError
		record    tls.RecordHeaderError
		name      *net.DNSError
		op        *net.OpError
		own       *client.StreamError
	)
	switch {
	case errors.As(err, &own):
		return ""
	case errors.As(err, &op) && op.Op == proxyConnect:
		return "the site is unreachable through the proxy: check the server's HTTPS_PROXY or HTTP_PROXY, or add the site's host to NO_PROXY"
	case errors.As(err, &authority):
		return "the site's TLS certificate is signed by an unknown authority: register the site with --ca and the authority's certificate"
	case errors.As(err, &host) && hasDottedBucket(host):
		return "the site's TLS certificate does not cover bucket names with a dot: register the site without --virtual-host"
	case errors.As(err, &host):
		return "the site's TLS certificate is for another host name: use a name from the certificate in the endpoint"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return "the site's TLS certificate has expired or is not valid yet: renew it, or correct this store's clock"
	case errors.As(err, &record):
		return "the site does not use TLS at this address: enable TLS there, or use http:// with --no-tls"
	case errors.As(err, &name):
		return "the site is unreachable, because its host name cannot be resolved: check the endpoint and DNS"
	case errors.As(err, &op) && op.Op == "remote error", strings.Contains(err.Error(), "tls: "):
		return "the TLS handshake with the site failed: it must offer TLS 1.2 or later, and require no client certificate"
	case op != nil:
		return "the site is unreachable: check that it is running, its endpoint, and the network"
	}
	return ""
}
