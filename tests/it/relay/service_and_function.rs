//! What the relay service and the relay function both do, with one outbox and with many.
//!
//! Each behaviour is written once, as a function of a [`Scene`](scene::Scene). It sees only what a
//! user sees.

/// Makes a test of the behaviour for each named scene, or else for all four.
macro_rules! check {
    ($behaviour:ident) => {
        check!($behaviour: service_with_one, service_with_many, function_with_one, function_with_many);
    };
    ($behaviour:ident: $($scene:ident),+) => {
        mod $behaviour {
            $(
                #[tokio::test]
                async fn $scene() {
                    let scene = crate::relay::service_and_function::scene::Scene::$scene().await;
                    Box::pin(super::$behaviour(&scene)).await;
                    scene.close().await;
                }
            )+
        }
    };
}

mod catalogue;
mod compatibility;
mod database;
mod host;
mod kept_target;
mod renewal;
mod row_security;
mod scene;
mod sending;
mod signals;
mod switchover;
