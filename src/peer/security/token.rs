//! Runs the challenge and response with which two nodes prove that they know the cluster's token.
//! [`proof`](weft_core::transport::link::proof) has the layout of the messages.

use rustls::crypto::ring;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use weft_actors::link::stream::MessageReader;
use weft_core::transport::link::codec::{MAGIC, PREAMBLE_BYTES, TokensDiffer};
use weft_core::transport::link::handshake::{HandshakeRefusal, LocalIdentity};
use weft_core::transport::link::message::{FromServer, Hello};
use weft_core::transport::link::proof::{
    ANSWER_BYTES, Caller, Challenge, ClusterToken, ClusterTokens, INTRODUCTION_BYTES, NONCE_BYTES, Nonce,
    is_opening, opening,
};

use super::SecurityError;

/// The maximum size of a refusal from a node that has not authenticated.
const REFUSAL_BYTES_MAX: u32 = 4 << 10;

/// As the client, proves knowledge of the token and then checks the server's proof. Returns the server's name.
pub(super) async fn call<S>(
    stream: &mut S,
    token: &ClusterToken,
    binding: &[u8],
    hello: &Hello,
) -> Result<String, SecurityError>
where
    S: AsyncRead + AsyncWrite + Send + Unpin,
{
    let own = nonce();
    send(stream, &opening(hello.protocol, &own)).await?;
    let theirs: Nonce = answer(stream).await?;
    let challenge = Challenge::new(token, own, theirs, binding);
    let caller = Caller { cluster: hello.cluster.clone(), node: hello.node.clone() };
    send(stream, &challenge.introduce(&caller)).await?;
    let mut proof = [0; ANSWER_BYTES];
    proof[..MAGIC.len()].copy_from_slice(&MAGIC);
    let rest: [u8; ANSWER_BYTES - MAGIC.len()] = answer(stream).await?;
    proof[MAGIC.len()..].copy_from_slice(&rest);
    Ok(challenge.check_answer(&caller, &proof)?)
}

/// As the server, checks the client's proof against each token and then sends its own proof.
pub(super) async fn receive<S>(
    stream: &mut S,
    tokens: &ClusterTokens,
    binding: &[u8],
    own: &LocalIdentity,
) -> Result<(), SecurityError>
where
    S: AsyncRead + AsyncWrite + Send + Unpin,
{
    let preamble: [u8; PREAMBLE_BYTES] = take(stream).await?;
    if !is_opening(&preamble) {
        let is_node = preamble.starts_with(&MAGIC);
        return Err(if is_node { TokensDiffer.into() } else { SecurityError::Stranger });
    }
    let theirs: Nonce = take(stream).await?;
    let ours = nonce();
    let mut opened = [0; MAGIC.len() + NONCE_BYTES];
    opened[..MAGIC.len()].copy_from_slice(&MAGIC);
    opened[MAGIC.len()..].copy_from_slice(&ours);
    send(stream, &opened).await?;
    let introduction: [u8; INTRODUCTION_BYTES] = take(stream).await?;
    let met = tokens.iter().find_map(|token| {
        let challenge = Challenge::new(token, theirs, ours, binding);
        Some((challenge.meet(&introduction).ok()?, challenge))
    });
    let (caller, challenge) = met.ok_or(TokensDiffer)?;
    // This prevents a reflection attack, in which somebody relays this node's own messages back to it.
    if (&caller.cluster, &caller.node) == (&own.cluster, &own.node) {
        return Err(HandshakeRefusal::SameNode { own: own.node.clone() }.into());
    }
    send(stream, &challenge.answer(&caller, &own.node)).await
}

fn nonce() -> Nonce {
    let mut nonce = [0; NONCE_BYTES];
    ring::default_provider().secure_random.fill(&mut nonce).expect("the system has random numbers");
    nonce
}

async fn send<S: AsyncWrite + Unpin>(stream: &mut S, bytes: &[u8]) -> Result<(), SecurityError> {
    stream.write_all(bytes).await?;
    Ok(stream.flush().await?)
}

async fn take<S: AsyncRead + Unpin, const N: usize>(stream: &mut S) -> Result<[u8; N], SecurityError> {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes).await?;
    Ok(bytes)
}

/// Reads the `N` bytes after the magic bytes of a reply. A refusal does not start with them.
async fn answer<S: AsyncRead + Unpin, const N: usize>(stream: &mut S) -> Result<[u8; N], SecurityError> {
    let mark: [u8; MAGIC.len()] = take(stream).await?;
    if mark == MAGIC {
        return take(stream).await;
    }
    let mut reader = MessageReader::new((&mark[..]).chain(stream), REFUSAL_BYTES_MAX);
    match reader.next().await {
        Ok(FromServer::Refused { reason, .. }) => {
            // The sender is not authenticated, so its text is reduced to one short line.
            Err(SecurityError::Told(reason.chars().filter(|c| !c.is_control()).take(300).collect()))
        }
        _ => Err(TokensDiffer.into()),
    }
}
