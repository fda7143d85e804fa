package collector

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestOnlyAUsableRenewalIsInstalled(t *testing.T) {
	key := func(seed byte) ed25519.PrivateKey { return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, 32)) }
	root, own, stranger := key(1), key(2), key(3)
	issue := func(days int, holder, signer ed25519.PrivateKey, name string) []byte {
		end := time.Now().AddDate(0, 0, days)
		template := &x509.Certificate{
			SerialNumber: big.NewInt(1), NotBefore: end.AddDate(0, 0, -90), NotAfter: end,
			URIs: []*url.URL{{Scheme: "spiffe", Host: "example.org", Path: name}},
			IsCA: holder.Equal(root), BasicConstraintsValid: true,
		}
		issuer := new(x509.Certificate)
		issuer.Subject.CommonName = "root"
		if template.IsCA {
			template.Subject = issuer.Subject
		}
		der := must(x509.CreateCertificate(rand.Reader, template, issuer, holder.Public(), signer))
		return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	}

	r := &renewal{profile: &profile{dir: t.TempDir()}}
	r.profile.TLS.Roots, r.profile.TLS.Certificate = "roots", "own"
	expired, renewed := issue(-1, own, root, "/gateway"), issue(80, own, root, "/gateway")
	wantError(t, os.WriteFile(filepath.Join(r.profile.dir, "roots"), issue(80, root, root, "/root"), 0o600), nil)
	wantError(t, os.WriteFile(filepath.Join(r.profile.dir, "own"), expired, 0o600), nil)
	chain, _, err := parseChain(expired)
	wantError(t, err, nil)

	for _, c := range []struct {
		name          string
		offered, want []byte
	}{
		{"earlier", issue(-2, own, root, "/gateway"), expired},
		{"another key", issue(80, stranger, root, "/gateway"), expired},
		{"another name", issue(80, own, root, "/admin"), expired},
		{"another root", issue(80, own, stranger, "/gateway"), expired},
		{"not valid yet", issue(100, own, root, "/gateway"), expired},
		{"no certificate", []byte("text"), expired},
		{"the renewal", renewed, renewed},
	} {
		_, err := r.install(chain[0], c.offered)
		if !bytes.Equal(must(r.profile.read("own")), c.want) {
			t.Errorf("%s: the file has the wrong certificate (%v)", c.name, err)
		}
	}
}
