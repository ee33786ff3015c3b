//! Does what a script asks an operator to do: edit the configuration, run a command, or kill and start a node.

use cluster_tests::gateway::GatewayWorld;
use cluster_tests::nodes::run_program;
use serde_json::{Value, json};

use crate::reading::switch_to_replica;

/// Runs a script of `gateway-clients`, which may call `ask` with the requests of [`operate`].
pub async fn run_script(world: &mut GatewayWorld, name: &str, input: Value) {
    world.script_with(name, input, operate).await;
    for node in 0..world.deployment.sites.len() {
        assert_eq!(world.deployment.panicked(node), None);
    }
}

async fn operate(world: &mut GatewayWorld, asked: Value) -> Value {
    let text = |name: &str| asked[name].as_str().unwrap_or_default();
    let node = asked["node"].as_u64().unwrap_or_default() as usize;
    match text("do") {
        "edit" => world.edit_config(|config| {
            assert!(config.contains(text("old")), "{asked} does not fit:\n{config}");
            config.replacen(text("old"), text("new"), 1)
        }),
        "write" => world.write_secret(text("name"), text("text")),
        "kill" => world.deployment.kill9(node),
        "start" => {
            world.deployment.start(node);
            world.wait_ready(node).await;
        }
        "promote" => switch_to_replica(world).await,
        "log" => return world.deployment.log(node).into(),
        command @ ("apply" | "check") => {
            let (config, admin) = (world.deployment.config(), world.deployment.admin_url(node));
            let mut arguments = vec![command, "--config", config.to_str().expect("the path is UTF-8")];
            if command == "apply" {
                arguments.extend(["--admin", &admin]);
            }
            let (status, output, errors) = run_program(&arguments);
            return json!({ "status": status, "output": output + &errors });
        }
        _ => panic!("a script asks for {asked}"),
    }
    Value::Null
}
