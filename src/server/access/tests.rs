//! Who may connect.

use super::*;
use crate::spec::sample::TABLE;

#[test]
fn protected_mode_refuses_other_machines_while_there_is_no_password() {
    let addr = |text: &str| text.parse::<SocketAddr>().unwrap();
    let (any, far) = (addr("0.0.0.0:7379"), addr("192.0.2.1:5000"));
    let access = |open_addr| {
        let prompt = Login::random();
        Access::new(&TABLE, ClientAccess::default(), &prompt, open_addr)
    };
    assert_eq!(access(None).word(), "certificate");
    let access = access(Some(any));
    assert_eq!((access.word(), access.refuses(far)), ("open", false));
    access.protect(true);
    assert_eq!((access.word(), access.refuses(far)), ("loopback", true));
    for near in ["127.0.0.1:5000", "[::1]:5000", "[::ffff:127.0.0.1]:5000"] {
        assert!(!access.refuses(addr(near)), "{near}");
    }
    access.set_own_password(Some(Password::new(b"sesame").unwrap()));
    assert_eq!((access.word(), access.refuses(far)), ("password", false));
}
