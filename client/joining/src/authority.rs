//! Certificate authorities: one for connections between nodes, another for clients.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr},
    path::Path,
};

use anyhow::{Context as _, Result, ensure};
use proofline_client::{IfExists, read_text, write_file, write_pem};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData, SanType,
    SerialNumber, date_time_ymd,
};
use time::{Duration, OffsetDateTime};

/// Lifetime of a root certificate.
const ROOT_DAYS: i64 = 3_650;
/// Lifetime of a development certificate: long enough for a machine that is left unused.
const DEVELOPMENT_DAYS: i64 = 825;
const SERIAL_BYTES: usize = 16;

/// A root certificate authority.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
    key: String,
}

/// A certificate and its key, as PEM.
pub struct IssuedCertificate {
    /// The certificate.
    pub certificate: String,
    /// Its private key.
    pub key: String,
}

/// The validity period of a certificate.
#[derive(Clone, Copy, Debug)]
pub struct Validity {
    /// First instant.
    pub from: OffsetDateTime,
    /// Last instant.
    pub to: OffsetDateTime,
}

/// The extended key usage of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateUsage {
    /// Client authentication.
    Client,
    /// Server authentication.
    Server,
    /// Both.
    Both,
}

impl Validity {
    /// Valid from now for the given number of days.
    pub fn days(days: u32) -> Self {
        let now = OffsetDateTime::now_utc();
        // Allows for clock skew.
        Self {
            from: now - Duration::hours(1),
            to: now + Duration::days(days.into()),
        }
    }

    /// Valid from now for the lifetime of a development certificate.
    pub fn development() -> Self {
        let now = OffsetDateTime::now_utc();
        Self {
            from: now - Duration::days(1),
            to: now + Duration::days(DEVELOPMENT_DAYS),
        }
    }

    /// Expired long ago.
    pub fn expired() -> Self {
        Self {
            from: date_time_ymd(2020, 1, 1),
            to: date_time_ymd(2020, 1, 2),
        }
    }
}

impl Authority {
    /// Generates a new root.
    ///
    /// # Errors
    /// When the system's random number generator fails.
    pub fn new(name: &str) -> Result<Self> {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];

        let now = OffsetDateTime::now_utc();
        params.not_before = now - Duration::days(1);
        params.not_after = now + Duration::days(ROOT_DAYS);

        let pem = params.self_signed(&key)?.pem();
        Ok(Self {
            key: key.serialize_pem(),
            issuer: Issuer::new(params, key),
            pem,
        })
    }

    /// Creates an authority from its certificate and key.
    ///
    /// # Errors
    /// When either cannot be parsed.
    pub fn from_pem(pem: String, key: String) -> Result<Self> {
        Ok(Self {
            issuer: Issuer::from_ca_cert_pem(&pem, KeyPair::from_pem(&key)?)?,
            pem,
            key,
        })
    }

    /// Reads a root that [`Self::write`] wrote.
    ///
    /// # Errors
    /// When its files cannot be read.
    pub fn load(directory: &Path, name: &str) -> Result<Self> {
        let read = |path: std::path::PathBuf| {
            read_text(&path).with_context(|| format!("cannot read {}", path.display()))
        };
        Self::from_pem(
            read(directory.join(format!("{name}.pem")))?,
            read(directory.join(format!("{name}.key.pem")))?,
        )
    }

    /// Writes `NAME.pem` and `NAME.key.pem` into a directory.
    ///
    /// # Errors
    /// When the files cannot be written, or are there already.
    pub fn write(&self, directory: &Path, name: &str) -> Result<()> {
        write_file(
            &directory.join(format!("{name}.pem")),
            self.pem.as_bytes(),
            IfExists::Kept,
        )?;
        Ok(write_pem(
            &directory.join(format!("{name}.key.pem")),
            &self.key,
        )?)
    }

    /// Returns the root certificate.
    pub fn pem(&self) -> &str {
        &self.pem
    }

    /// Returns the root's private key.
    pub fn key_pem(&self) -> &str {
        &self.key
    }

    /// Issues a certificate with a new key for `spiffe_id`, valid for loopback addresses.
    ///
    /// # Errors
    /// When the id is not a URI, or the random number generator fails.
    pub fn issue(&self, spiffe_id: &str, validity: Validity) -> Result<IssuedCertificate> {
        self.issue_at(spiffe_id, validity, IpAddr::V4(Ipv4Addr::LOCALHOST))
    }

    /// Issues a certificate with a new key for `spiffe_id`, valid for loopback addresses and
    /// `address`.
    ///
    /// # Errors
    /// When the id is not a URI, or the random number generator fails.
    pub fn issue_at(
        &self,
        spiffe_id: &str,
        validity: Validity,
        address: IpAddr,
    ) -> Result<IssuedCertificate> {
        self.issue_for(CertificateUsage::Both, spiffe_id, validity, address)
    }

    /// Issues a certificate for server authentication only: a common mistake with a self-managed
    /// certificate authority.
    ///
    /// # Errors
    /// When the id is not a URI, or the random number generator fails.
    pub fn issue_without_client_use(&self, spiffe_id: &str) -> Result<IssuedCertificate> {
        self.issue_for(
            CertificateUsage::Server,
            spiffe_id,
            Validity::development(),
            IpAddr::V4(Ipv4Addr::LOCALHOST),
        )
    }

    /// Issues a new certificate for an existing PEM key, valid for loopback addresses.
    ///
    /// # Errors
    /// When the key cannot be parsed, or the id is not a URI.
    pub fn reissue(
        &self,
        key: &str,
        spiffe_id: &str,
        validity: Validity,
    ) -> Result<IssuedCertificate> {
        let hosts = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
        let certificate = self.certify(
            &KeyPair::from_pem(key)?,
            spiffe_id,
            &hosts,
            CertificateUsage::Both,
            validity,
        )?;
        Ok(IssuedCertificate {
            certificate,
            key: key.to_owned(),
        })
    }

    fn issue_for(
        &self,
        uses: CertificateUsage,
        spiffe_id: &str,
        validity: Validity,
        address: IpAddr,
    ) -> Result<IssuedCertificate> {
        let key = KeyPair::generate()?;
        let mut hosts = vec![
            "localhost".to_owned(),
            "127.0.0.1".to_owned(),
            "::1".to_owned(),
        ];
        if !address.is_loopback() {
            hosts.push(address.to_string());
        }
        let certificate = self.certify(&key, spiffe_id, &hosts, uses, validity)?;
        Ok(IssuedCertificate {
            certificate,
            key: key.serialize_pem(),
        })
    }

    /// Signs the public key of a PKCS#10 request. The names and usage come from the arguments,
    /// never from the request.
    ///
    /// # Errors
    /// When the request is malformed, or does not prove possession of the key.
    pub fn sign(
        &self,
        request: &str,
        spiffe_id: &str,
        hosts: &[String],
        uses: CertificateUsage,
        validity: Validity,
    ) -> Result<String> {
        let request = CertificateSigningRequestParams::from_pem(request)
            .context("the certificate signing request is invalid")?;
        self.certify(&request.public_key, spiffe_id, hosts, uses, validity)
    }

    fn certify(
        &self,
        key: &impl PublicKeyData,
        spiffe_id: &str,
        hosts: &[String],
        uses: CertificateUsage,
        validity: Validity,
    ) -> Result<String> {
        self.check_key()?;

        let mut params = CertificateParams::new(hosts.to_vec())?;
        params
            .distinguished_name
            .push(DnType::CommonName, "proofline");
        params
            .subject_alt_names
            .push(SanType::URI(spiffe_id.try_into()?));

        params.extended_key_usages = match uses {
            CertificateUsage::Client => vec![ExtendedKeyUsagePurpose::ClientAuth],
            CertificateUsage::Server => vec![ExtendedKeyUsagePurpose::ServerAuth],
            CertificateUsage::Both => vec![
                ExtendedKeyUsagePurpose::ServerAuth,
                ExtendedKeyUsagePurpose::ClientAuth,
            ],
        };
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // RFC 5280 requires it, and Python's default TLS context refuses a server without it.
        params.use_authority_key_identifier_extension = true;

        // A random serial number distinguishes a renewed certificate for the same key.
        let mut serial = [0; SERIAL_BYTES];
        getrandom::fill(&mut serial)
            .map_err(|error| anyhow::anyhow!("the system has no random numbers: {error}"))?;
        params.serial_number = Some(SerialNumber::from_slice(&serial));

        params.not_before = validity.from;
        params.not_after = validity.to;
        Ok(params.signed_by(key, &self.issuer)?.pem())
    }

    /// Runs before signing, and not when the root is read, so that a broken root can be replaced.
    fn check_key(&self) -> Result<()> {
        let (_, pem) = x509_parser::pem::parse_x509_pem(self.pem.as_bytes())?;
        let root = pem.parse_x509()?;
        ensure!(
            *root.public_key().subject_public_key.data == *self.issuer.key().public_key_raw(),
            "the root certificate \"{}\" does not match its key. If `proofline ca new-peer-root` \
             was interrupted, run it again. Otherwise restore both files from your copy",
            root.subject()
        );
        Ok(())
    }
}

impl IssuedCertificate {
    /// Writes `NAME.pem` and `NAME.key.pem` into a directory, replacing existing files.
    ///
    /// # Errors
    /// When the files cannot be written.
    pub fn write(&self, directory: &Path, name: &str) -> Result<()> {
        fs::create_dir_all(directory.join(name).parent().unwrap_or(directory))?;
        let write = |file: String, text: &str| write_private(&directory.join(file), text);
        write(format!("{name}.pem"), &self.certificate)?;
        write(format!("{name}.key.pem"), &self.key)
    }
}

/// Writes a file that only its owner may read, replacing any existing file.
pub fn write_private(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    proofline_util::durable::write_secret_file(
        path,
        content.as_ref(),
        proofline_util::durable::IfExists::Replaced,
    )
    .with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use x509_parser::{extensions::ParsedExtension, pem::parse_x509_pem};

    use super::*;

    /// Returns the identifiers of a certificate's own key and of its authority's.
    fn key_ids(pem: &str) -> [Option<Vec<u8>>; 2] {
        let (_, pem) = parse_x509_pem(pem.as_bytes()).unwrap();
        let mut ids = [None, None];
        for extension in pem.parse_x509().unwrap().extensions() {
            match extension.parsed_extension() {
                ParsedExtension::SubjectKeyIdentifier(id) => ids[0] = Some(id.0.to_vec()),
                ParsedExtension::AuthorityKeyIdentifier(it) => {
                    ids[1] = it.key_identifier.as_ref().map(|id| id.0.to_vec());
                }
                _ => (),
            }
        }
        ids
    }

    #[test]
    fn certificate_names_the_key_of_its_root() {
        let new = Authority::new("root").unwrap();
        let loaded = Authority::from_pem(new.pem().to_owned(), new.key_pem().to_owned()).unwrap();
        for root in [new, loaded] {
            let issued = root.issue("spiffe://test/node", Validity::days(1)).unwrap();
            let [own, _] = key_ids(root.pem());
            let [_, named] = key_ids(&issued.certificate);
            assert_eq!(named.unwrap(), own.unwrap());
        }
    }
}
