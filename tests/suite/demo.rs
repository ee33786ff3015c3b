//! Tests that the configuration which `weft demo` generates is valid.

use weft::config::Deployment;
use weft_demo::sites::{SITES, SitePorts, instance, write_config};

#[test]
fn the_configuration_is_one_that_nodes_take() {
    let ports = [1, 2].map(|site| SitePorts { server: 100 + site, peer: 200 + site, admin: 300 + site });
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = write_config(directory.path(), &ports).expect("it is ours to write to");
    let deployment = Deployment::load(&path).expect("it is valid");
    for site in SITES {
        assert!(deployment.node(&format!("{site}-1")).is_ok());
    }
    for site in 0..2 {
        assert!(deployment.instances.contains_key(&instance(site)));
    }
}
